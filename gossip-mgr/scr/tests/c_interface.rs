//! Programs in C build with the header and the shared library, without a warning; what they call is there.

#[path = "../../tests/common/libraries.rs"]
mod libraries;

use std::path::Path;
use std::process::{Command, Output};

use libraries::libraries;

fn build(source: &Path, to: &Path) {
    let built = Command::new("mpicc")
        .args(["-std=gnu11", "-Wall", "-Wextra", "-Werror", "-I", concat!(env!("CARGO_MANIFEST_DIR"), "/include")])
        .arg(source)
        .arg("-o")
        .arg(to)
        .arg("-L")
        .arg(libraries())
        .arg("-lscr")
        .status();
    assert!(built.expect("mpicc: install libopenmpi-dev").success(), "{}", source.display());
}

fn run(program: &Path) -> Output {
    let mut command = Command::new(program);
    command.env("LD_LIBRARY_PATH", libraries()).env("GOSSIP_CHECKPOINT_SOCKET", "/nowhere/agent");
    command.env("OMPI_ALLOW_RUN_AS_ROOT", "1").env("OMPI_ALLOW_RUN_AS_ROOT_CONFIRM", "1");
    command.output().unwrap()
}

#[test]
fn the_examples_build_without_a_warning() {
    let dir = tempfile::tempdir().unwrap();
    for name in ["heat", "overhead"] {
        let source = Path::new(env!("CARGO_MANIFEST_DIR")).join(format!("examples/{name}.c"));
        build(&source, &dir.path().join(name));
    }
}

const WRONG_ORDER: &str = r#"
#include <mpi.h>
#include <scr.h>
#include <stdlib.h>
#include <string.h>

/* Returns the number of the check that failed. */
int main(int argc, char **argv)
{
	char name[SCR_MAX_FILENAME];
	const char *value;
	int flag = 7;

	if (SCR_Need_checkpoint(&flag) != SCR_FAILURE || flag != 0)
		return 1;
	if (SCR_Route_file("x", strcpy(name, "old")) != SCR_FAILURE || *name || SCR_Have_restart(&flag, NULL) != SCR_FAILURE)
		return 2;
	if (SCR_Start_output(NULL, SCR_FLAG_CHECKPOINT | SCR_FLAG_OUTPUT) != SCR_FAILURE || SCR_Complete_output(1) != SCR_FAILURE)
		return 3;
	if (SCR_Init() != SCR_FAILURE || SCR_Finalize() != SCR_FAILURE)
		return 4;
	if (SCR_Configf("SCR_JOB_NAME=%s%d", "job", 7))
		return 5;
	value = SCR_Config("SCR_JOB_NAME");
	if (!value || strcmp(value, "job7"))
		return 6;
	free((void *)value);
	if (SCR_Config("SCR_JOB_NAME=") || SCR_Config("SCR_JOB_NAME") || SCR_Config(NULL))
		return 7;
	if (strncmp(SCR_Get_version(), SCR_MAJOR_VERSION ".", 2) || strncmp(SCR_VERSION, "v3.", 3))
		return 8;
	if (SCR_Config("CKPT=0 TYPE=XOR") || SCR_Config("CKPT") || SCR_Config("CKPT=1 TYPE"))
		return 10;
	value = SCR_Config("CKPT=0 TYPE");
	if (!value || strcmp(value, "XOR"))
		return 11;
	free((void *)value);
	/* The user's setting counts more than the program's. */
	SCR_Config("GOSSIP_CHECKPOINT_SOCKET=/elsewhere");
	value = SCR_Config("GOSSIP_CHECKPOINT_SOCKET");
	if (!value || strcmp(value, "/nowhere/agent"))
		return 12;
	free((void *)value);
	if (SCR_Current("x") != SCR_FAILURE || SCR_Drop("x") != SCR_FAILURE || SCR_Delete("x") != SCR_FAILURE)
		return 13;
	SCR_Config("SCR_JOB_NAME=../up");
	SCR_Config("GOSSIP_ABORT=0");
	MPI_Init(&argc, &argv);
	/* Such a name, and no agent. */
	if (SCR_Init() != SCR_FAILURE)
		return 9;
	MPI_Finalize();
	return 0;
}
"#;

/// Fortran's calls, as its compiler makes them.
const FORTRAN: &str = r#"
#include <string.h>

void scr_config_(const char *config, char *value, int *error, size_t config_length, size_t value_length);
void scr_route_file_(const char *name, char *file, int *error, size_t name_length, size_t file_length);
void scr_need_checkpoint_(int *flag, int *error);

int main(void)
{
	char value[8], file[1024];
	int error = 7, flag = 7;

	scr_config_("SCR_JOB_NAME=heat   ", value, &error, 20, sizeof value);
	if (error != 0)
		return 1;
	scr_config_("SCR_JOB_NAME ", value, &error, 13, sizeof value);
	if (error != 0 || memcmp(value, "heat    ", 8))
		return 2;
	scr_config_("SCR_PREFIX", value, &error, 10, sizeof value);
	if (error != 1)
		return 3;
	scr_route_file_("state", file, &error, 5, sizeof file);
	if (error != 1)
		return 4;
	scr_need_checkpoint_(&flag, &error);
	return flag != 0 || error != 1 ? 5 : 0;
}
"#;

#[test]
fn fortran_has_the_same_calls() {
    let dir = tempfile::tempdir().unwrap();
    let (source, program) = (dir.path().join("fortran.c"), dir.path().join("fortran"));
    std::fs::write(&source, FORTRAN).unwrap();
    build(&source, &program);
    let output = run(&program);
    assert_eq!(output.status.code(), Some(0), "{}", String::from_utf8_lossy(&output.stderr));
}

#[test]
fn calls_at_the_wrong_time_fail_with_a_message() {
    let dir = tempfile::tempdir().unwrap();
    let (source, program) = (dir.path().join("order.c"), dir.path().join("order"));
    std::fs::write(&source, WRONG_ORDER).unwrap();
    build(&source, &program);
    let output = run(&program);
    let text = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(0), "{text}");
    assert!(text.contains("call SCR_Init first") && text.contains("call SCR_Init after MPI_Init"), "{text}");
    assert!(text.contains("SCR_JOB_NAME: `../up` is no name"), "{text}");
}
