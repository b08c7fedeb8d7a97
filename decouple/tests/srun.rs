//! `srun --decouple` with a small program in srun's place, which reads options as srun does. (`mk test cluster` has Slurm itself.)

use std::path::Path;
use std::process::{Command, Output};

const SRUN: &str = r#"
#include <getopt.h>
#include <slurm/spank.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

spank_context_t spank_context(void)
{
	return S_CTX_LOCAL;
}

spank_err_t spank_get_item(spank_t spank, spank_item_t item, ...)
{
	(void)spank;
	(void)item;
	return ESPANK_ERROR;
}

spank_err_t spank_option_register(spank_t spank, struct spank_option *option)
{
	(void)spank;
	(void)option;
	return ESPANK_ERROR;
}

spank_err_t spank_getenv(spank_t spank, const char *name, char *value, int room)
{
	(void)spank;
	(void)name;
	(void)value;
	(void)room;
	return ESPANK_ERROR;
}

void slurm_error(const char *format, ...)
{
	va_list arguments;

	va_start(arguments, format);
	vprintf(format, arguments);
	va_end(arguments);
}

/* Prints the command that the step would have. srun reads the options once for each component of a heterogeneous job. */
int main(int argc, char **argv)
{
	struct option options[] = {
		{spank_options[0].name, spank_options[0].has_arg, NULL, 'd'}, {"multi-prog", 0, NULL, 'm'},
		{"bcast", 2, NULL, 'b'}, {"bcast-exclude", 1, NULL, 'e'}, {"het-group", 1, NULL, 'h'}, {0}};
	int components = 1, option;

	if (argc > 20)
		return printf("it starts anew for ever"), 1;
	for (int component = 0; component < components; component++) {
		optind = 0;
		while ((option = getopt_long(argc, argv, "+n:", options, NULL)) != -1)
			if (option == 'd' && spank_options[0].cb(0, optarg, 0))
				return 1;
			else if (option == 'h')
				components = strchr(optarg, ',') ? 2 : 1;
		if (slurm_spank_init_post_opt(NULL, 0, NULL))
			return 1;
	}
	for (int word = optind; word < argc; word++)
		printf("[%s]", argv[word]);
	return getenv("SRUN_DECOUPLE_DONE") != NULL;
}
"#;

fn run(program: &Path, arguments: &[&str]) -> (bool, String) {
    let Output { status, stdout, .. } = Command::new(program).args(arguments).output().unwrap();
    (status.success(), String::from_utf8(stdout).unwrap())
}

#[test]
fn srun_puts_decouple_before_the_program() {
    let folder = tempfile::tempdir().unwrap();
    let (source, program) = (folder.path().join("srun.c"), folder.path().join("srun"));
    std::fs::write(&source, SRUN).unwrap();
    let plugin = Path::new(env!("CARGO_MANIFEST_DIR")).join("slurm/decouple.c");
    let mut build = Command::new("gcc");
    build.args(["-Wall", "-Wextra", "-Werror", "-o"]).args([&program, &source, &plugin]);
    assert!(build.status().unwrap().success(), "install libslurm-dev");

    let starts = |arguments: &[&str], command: &str| {
        assert_eq!(run(&program, arguments), (true, command.to_owned()), "{arguments:?}");
    };
    starts(&["-n", "4", "solver", "--decouple"], "[solver][--decouple]");
    starts(&["--decouple", "-n", "4", "solver", "a b", "-n"], "[decouple][solver][a b][-n]");
    // As an abbreviation, too.
    starts(&["-n4", "--dec=-t all  -v", "solver"], "[decouple][-t][all][-v][solver]");
    starts(&["--het-group=0,1", "--decouple", "solver"], "[decouple][solver]");
    starts(&["--decouple", "--bcast-exclude=/lib", "solver"], "[decouple][solver]");
    // The daemon of mpirun, in a job of `sbatch --decouple`.
    starts(&["--decouple", "/usr/bin/orted", "-mca"], "[/usr/bin/orted][-mca]");
    for (arguments, reason) in [
        (&["--decouple"][..], "which program"),
        (&["--decouple", "--multi-prog", "list"], "it is for one program"),
        (&["--decouple", "--multi", "list"], "it is for one program"),
        (&["--decouple", "--bcast=/tmp/solver", "solver"], "copy the program by `sbcast`"),
        (&["--decouple", "a", ":", "b"], "it is for one program"),
    ] {
        let (is_started, text) = run(&program, arguments);
        assert!(!is_started && text.contains(reason), "{arguments:?}: {text}");
    }
}
