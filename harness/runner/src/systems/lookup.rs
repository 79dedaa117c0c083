//! The arguments with which a system is looked up.

use std::collections::BTreeMap;
use std::path::PathBuf;

use system_file::NetworkKind;
use system_file::url::Password;

use crate::cluster::places::Capabilities;

/// The facts besides its name that [`find`](super::find) needs to set up a system. The default is enough to
/// read the system's properties.
#[derive(Clone, Debug, Default)]
pub struct Lookup {
    /// The number of nodes by role.
    pub role_nodes: BTreeMap<String, u16>,
    /// The program that the nodes of a role run.
    pub role_programs: BTreeMap<String, PathBuf>,
    /// The password for a system that is given by its URL.
    pub password: Option<Password>,
    /// The container image ID of each Compose service, if a parent process has already
    /// [prepared](crate::Plan::prepare_images) the images. The run then builds none.
    pub images: BTreeMap<String, String>,
    /// The network that the nodes will run in. Outside a private network, a database needs a password.
    pub network: Option<NetworkKind>,
    /// The environment that the nodes will run in, which affects the faults that the system supports.
    pub capabilities: Capabilities,
}

impl Lookup {
    /// Returns the roles that the user has named in a flag.
    pub(super) fn named_roles(&self) -> impl Iterator<Item = &String> {
        self.role_nodes.keys().chain(self.role_programs.keys())
    }
}
