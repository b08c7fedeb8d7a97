//! The tiers of a cluster. The compute nodes come first, and then the I/O node.

use serde::{Deserialize, Serialize};

const IO: &str = "/usr/local/sbin/tacet-io";

/// The I/O node's second disk has /scratch, and the NFS server's list of clients, by which they get their locks again after
/// a restart.
const MOUNT_SCRATCH: &str = "mount /dev/vdb /mnt && install -d -m 1777 /scratch /mnt/scratch && \
                             { [ -e /mnt/nfs ] || cp -a /var/lib/nfs /mnt; } && mount --bind /mnt/scratch /scratch && \
                             mount --bind /mnt/nfs /var/lib/nfs";

#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize)]
pub enum Role {
    /// A compute node of a cluster without an I/O node.
    #[default]
    Compute,
    /// A compute node that has /scratch from the node with this number.
    ComputeBehind(u32),
    /// The list of a cluster of release 0.6.0 may have a further server behind this one.
    #[serde(alias = "FileServer")]
    IoNode,
}

/// A node's address in the private network.
pub fn address(number: u32) -> String {
    format!("10.1.0.{number}")
}

impl Role {
    /// The roles of the nodes 1, 2 and so on.
    pub fn all(compute_nodes: u32, has_io_node: bool) -> Vec<Self> {
        let (compute, servers): (_, &[Self]) = match has_io_node {
            true => (Self::ComputeBehind(compute_nodes + 1), &[Self::IoNode]),
            false => (Self::Compute, &[]),
        };
        [&vec![compute; compute_nodes as usize], servers].concat()
    }

    pub fn computes(self) -> bool {
        matches!(self, Self::Compute | Self::ComputeBehind(_))
    }

    /// Words that follow the node's name in a list.
    pub fn label(self) -> &'static str {
        match self {
            Self::Compute | Self::ComputeBehind(_) => "",
            Self::IoNode => " (I/O node)",
        }
    }

    /// The command that starts the services of node `number`. A compute node reads the cluster's configuration from
    /// its standard input.
    pub fn start(self, number: u32) -> String {
        const JOIN: &str = "mkdir -p /etc/tacet/cluster && tar -x --no-same-owner -C /etc/tacet/cluster && \
                            /usr/local/sbin/tacet-cluster join";
        let services = match self {
            Self::Compute => JOIN.to_owned(),
            // Mount first, because Slurm may start a job as soon as the node has joined.
            Self::ComputeBehind(io_node) => format!("{IO} mount {} && {JOIN}", address(io_node)),
            Self::IoNode => {
                let clients: Vec<String> = (1..number).map(address).collect();
                format!("{MOUNT_SCRATCH} && {IO} serve {}", clients.join(" "))
            }
        };
        // Set the host name before any mount, because NFS tells its clients apart by their names.
        let own = address(number);
        format!(
            "exec 2>&1; hostname node{number} && ip addr add {own}/24 dev eth1 && ip link set eth1 up && {services}"
        )
    }
}
