//! Tests of the start scripts of a cluster's nodes, as far as the host can run them.

use std::fs::{create_dir_all, read_to_string, remove_file, write};
use std::path::Path;
use std::process::Command;

#[test]
fn messages_of_mpi_may_go_by_infiniband_where_there_is_some() {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("image/files/usr/local/lib/tacet/ucx-devices");
    let sysfs = tempfile::tempdir().unwrap();
    let devices = || {
        let output = Command::new("sh").arg(&script).arg("eth0").arg(sysfs.path()).output().unwrap();
        String::from_utf8(output.stdout).unwrap()
    };
    assert_eq!(devices(), "eth0\n");
    for port in ["mlx5_0/ports/1", "mlx5_1/ports/1", "mlx5_1/ports/2"] {
        create_dir_all(sysfs.path().join("class/infiniband").join(port)).unwrap();
    }
    assert_eq!(devices(), "eth0,mlx5_0:1,mlx5_1:1,mlx5_1:2\n");
}

#[test]
#[cfg_attr(not(feature = "tool-tests"), ignore = "needs OpenSSH")]
fn a_clusters_folder_names_its_version_and_a_later_one_stays_as_it_is() {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("image/files/usr/local/sbin/tacet-cluster");
    let folder = tempfile::tempdir().unwrap();
    let (cluster, nodes) = (folder.path().join("cluster"), folder.path().join("nodes"));
    let make = |text: &str| {
        write(&nodes, text).unwrap();
        Command::new("sh").arg(&script).arg("make").arg(&cluster).arg(&nodes).output().unwrap()
    };
    let read = |name: &str| read_to_string(cluster.join(name)).unwrap();
    assert!(make("a 10.0.0.1/24 1\n").status.success());
    let key = read("root_key");
    // As the release 6faa96f left it.
    remove_file(cluster.join("format")).unwrap();
    assert!(make("b 10.0.0.2/24 1\n").status.success());
    assert_eq!((read("format").as_str(), read("root_key")), ("tacet-cluster 1\n", key));

    write(cluster.join("format"), "tacet-cluster 11\n").unwrap();
    let refused = make("c 10.0.0.3/24 1\n");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("later release (tacet-cluster 11)"), "{refused:?}");
    assert_eq!(read("nodes"), "b 10.0.0.2/24 1\n");
}
