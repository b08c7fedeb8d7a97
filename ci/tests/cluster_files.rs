//! Tests of the start scripts of a cluster's nodes, as far as the host can run them.

use std::fs::{create_dir_all, read_to_string, remove_file, write};
use std::path::Path;
use std::process::Command;

#[test]
fn messages_of_mpi_may_go_by_infiniband_where_there_is_some() {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../decouple/node/usr/local/lib/tacet/ucx-devices");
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
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../decouple/node/usr/local/sbin/tacet-cluster");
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
    assert_eq!(read("nodes.~1~"), "a 10.0.0.1/24 1\n");

    write(cluster.join("format"), "tacet-cluster 11\n").unwrap();
    let refused = make("c 10.0.0.3/24 1\n");
    assert!(String::from_utf8_lossy(&refused.stderr).contains("later release (tacet-cluster 11)"), "{refused:?}");
    assert_eq!(read("nodes"), "b 10.0.0.2/24 1\n");
}

/// The list that `tacet-cluster make` stores for a file with these bytes, or its message.
fn stored_list(folder: &Path, bytes: &[u8]) -> Result<String, String> {
    let script = Path::new(env!("CARGO_MANIFEST_DIR")).join("../decouple/node/usr/local/sbin/tacet-cluster");
    write(folder.join("list"), bytes).unwrap();
    let made = Command::new("sh").arg(script).args(["make", "cluster", "list"]).current_dir(folder).output().unwrap();
    match made.status.success() {
        true => Ok(read_to_string(folder.join("cluster/nodes")).unwrap()),
        false => Err(String::from_utf8_lossy(&made.stderr).into_owned()),
    }
}

#[test]
#[cfg_attr(not(feature = "tool-tests"), ignore = "needs OpenSSH")]
fn every_way_to_type_and_save_a_list_of_nodes_gives_the_same_cluster() {
    const PLAIN: &str = "node1 10.0.0.1/24 15\nnode2 10.0.0.2/24 15\n";
    let folder = tempfile::tempdir().unwrap();
    let of_windows = format!("\u{feff}{}", PLAIN.replace('\n', "\r\n"));
    let texts = [
        PLAIN.trim_end().to_owned(),
        of_windows.clone(),
        PLAIN.replace("node", " \t node"),
        format!("# rack 1\n\n{}", PLAIN.replace('\n', "  # has /home, too\n")),
        PLAIN.replace("node", "Node"),
        PLAIN.replace(" 10.", ".Example.org 10."),
        PLAIN.replace(' ', ";"),
        PLAIN.replace('\n', "\r"),
        PLAIN.replace(' ', "\u{a0}"),
    ];
    let in_utf16 = Vec::from_iter(of_windows.encode_utf16().flat_map(u16::to_le_bytes));
    for bytes in texts.map(String::into_bytes).into_iter().chain([in_utf16]) {
        assert_eq!(stored_list(folder.path(), &bytes).as_deref(), Ok(PLAIN), "{}", String::from_utf8_lossy(&bytes));
    }
}

#[test]
fn a_wrong_list_of_nodes_is_refused_with_its_line_and_the_rule() {
    let folder = tempfile::tempdir().unwrap();
    for (line, rule) in [
        ("b 10.0.0.2/24", "three words, not 2"),
        ("b_1 10.0.0.2/24 1", "only letters, digits and hyphens"),
        ("b 10.0.0.256/24 1", "four numbers up to 255"),
        ("b 10.0.0.02/24 1", "without leading zeros"),
        ("b 10.0.0.2 1", "bits of its network"),
        ("b 10.0.0.2/33 1", "bits of its network"),
        ("b 10.0.0.2/24 0", "whole number from 1 on"),
        ("A.example.org 10.0.0.2/24 1", "a is in line 1 already"),
        ("b 10.0.0.1/16 1", "10.0.0.1 is in line 1 already"),
    ] {
        let error = stored_list(folder.path(), format!("a 10.0.0.1/24 1\n\n{line}\n").as_bytes()).unwrap_err();
        assert!(error.starts_with("tacet-cluster: list, line 3: ") && error.contains(rule), "{line}: {error}");
    }
    assert_eq!(stored_list(folder.path(), b"# none\n").unwrap_err(), "tacet-cluster: list has no nodes\n");
    assert!(!folder.path().join("cluster").exists());
}
