//! Runs `corelog log verify` on copies of the simulated disks. The command reads real files, and
//! runs only if `CORELOG_TEST_VERIFY` names the program.

use std::process::Command;
use std::{env, fs};

use tempfile::TempDir;

use super::cluster::Cluster;
use super::plan::{Node, id_of};

/// Checks each node in service as if it were killed now. The run itself is not affected.
pub(super) fn check_disks(cluster: &Cluster) {
    let Some(program) = env::var_os("CORELOG_TEST_VERIFY") else {
        return;
    };
    for node in cluster.nodes() {
        let copy = copy_disk(cluster, node);
        let mut verify = Command::new(&program);
        let output = verify
            .args(["log", "verify"])
            .arg(copy.path())
            .output()
            .unwrap();
        if !output.status.success() {
            let report = [output.stdout, output.stderr].concat();
            let (broker, report) = (id_of(node), String::from_utf8_lossy(&report));
            return cluster.fail(format!("`log verify` fails on broker {broker}: {report}"));
        }
        cluster.model().count("disks verified");
    }
}

/// Copies the node's files to a real data directory.
pub(super) fn copy_disk(cluster: &Cluster, node: Node) -> TempDir {
    let dir = TempDir::new().unwrap();
    let disk = cluster.machine(node).disk();
    let files = disk.files().into_iter().map(|(file, _)| file);
    // The reserve is large, and holds no data.
    for file in files.filter(|it| !it.to_string_lossy().starts_with(".reserve-")) {
        let copy = dir.path().join(&file);
        fs::create_dir_all(copy.parent().unwrap()).unwrap();
        fs::write(copy, disk.contents(&file).unwrap()).unwrap();
    }
    // A simulated node keeps these in memory.
    let (id, directory) = (id_of(node), cluster.servers[node].directory.get());
    let image = cluster.image();
    let properties = format!(
        "version=1\ncorelog.format.version=2\nnode.id={id}\ndirectory.id={directory}\ncluster.id={}\n",
        image.cluster_id
    );
    fs::write(dir.path().join("meta.properties"), properties).unwrap();
    dir
}
