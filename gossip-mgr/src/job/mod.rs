//! Jobs with checkpoints: starting them, ending them, and listing the checkpoints from which they could be restarted.

pub mod arguments;
pub mod cancel;
pub mod forget;
pub mod launch;
pub mod list;
mod machines;
pub mod run;

use std::io::ErrorKind;
use std::path::Path;
use std::time::Duration;

use gossip_checkpoint::agent::client::Client;
use gossip_checkpoint::agent::wire::Welcome;

/// Connects to the agent of this node.
///
/// # Errors
/// If none answers.
pub fn connect(socket: &Path, patience: Duration) -> anyhow::Result<(Client, Welcome)> {
    let socket_name = socket.display();
    Client::connect(socket, patience).map_err(|error| {
        let advice = match error.kind() {
            // Something listens there.
            ErrorKind::ConnectionReset | ErrorKind::UnexpectedEof | ErrorKind::BrokenPipe => format!(
                "the checkpoint agent at {socket_name} takes no more connections now, as its log says: try again later, or raise \
                 its limit of processes"
            ),
            ErrorKind::TimedOut | ErrorKind::WouldBlock => format!("the checkpoint agent at {socket_name} is silent"),
            _ => format!(
                "no checkpoint agent answers at {socket_name}: is `gossip-mgr run` running with a [checkpoint] section? If it \
                 has another configuration, give it with --config"
            ),
        };
        anyhow::Error::new(error).context(advice)
    })
}
