//! A system that the user describes in a file.

use std::ffi::OsString;
use std::path::Path;
use std::sync::Arc;

use nemesis::{Kind, NodeId};
use nemesis_net::Launch;

use super::addresses::{ClusterMap, Endpoints, Links, Ports};
use super::file::{Speaks, SystemFile};
use super::interface::{System, refuses_bugs_and_lossy_disks};
use super::placeholders::Places;
use super::protocols::named;
use super::ready::Readiness;
use crate::cluster::faketime;
use crate::cluster::programs::Programs;
use crate::command::Command;
use crate::error::Error;
use crate::plan::{NetworkKind, Plan};
use crate::protocol::{Probe, Protocol};
use crate::sql::Sql;

/// A system that the user describes in a file.
pub(super) struct Own {
    file: SystemFile,
    protocol: Box<dyn Protocol>,
    programs: Programs,
    /// Why its clocks cannot be made wrong, if the file says that they can.
    no_clock: Option<String>,
}

impl Own {
    /// Reads the file.
    pub(super) fn read(path: &Path) -> Result<Own, Error> {
        let mut file = SystemFile::read(path)?;
        let mut no_clock = None;
        if file.faults.contains(&Kind::Clock) {
            no_clock = faketime::obstacle(&file.program());
            file.faults.retain(|kind| *kind != Kind::Clock || no_clock.is_none());
        }
        let programs = Programs::default();
        let protocol: Box<dyn Protocol> = match &file.protocol {
            Speaks::Known(name) => match &file.login {
                Some(login) => Box::new(Sql::named(name, login.clone())),
                None => named(name).expect("the file was checked"),
            },
            Speaks::Command(client) => {
                Box::new(Command::new(client.clone(), file.folder.clone(), file.primary, programs.clone()))
            }
        };
        Ok(Own { file, protocol, programs, no_clock })
    }

    /// How to start this command in the folder of the file. `bin` replaces its program.
    fn launch(&self, command: &[String], places: &Places, bin: Option<&Path>) -> Launch {
        let mut launch = crate::cluster::programs::launch(command, places, &self.file.folder);
        if let Some(bin) = bin {
            launch.program = std::path::absolute(bin).unwrap_or_else(|_| bin.to_owned());
        }
        let environment = self.file.environment.iter();
        launch.environment =
            environment.map(|(name, value)| (name.into(), Some(places.fill(value).into()))).collect();
        launch
    }
}

impl System for Own {
    fn name(&self) -> &str {
        &self.file.name
    }

    fn description(&self) -> &'static str {
        "a system described by a file"
    }

    fn protocol(&self) -> &dyn Protocol {
        &*self.protocol
    }

    fn faults(&self) -> &[Kind] {
        &self.file.faults
    }

    fn obstacle(&self, fault: Kind) -> Option<String> {
        self.no_clock.clone().filter(|_| fault == Kind::Clock)
    }

    fn probe(&self, node: NodeId, endpoints: &Endpoints) -> Arc<dyn Probe> {
        let probe = self.protocol.probe(node, endpoints);
        match &self.file.ready {
            None => probe,
            Some(ready) => {
                let places = Places::of_client(node, endpoints.client);
                let folder = &self.file.folder;
                Arc::new(Readiness::new(ready, &places, endpoints, folder, self.programs.clone(), probe))
            }
        }
    }

    fn is_user_defined(&self) -> bool {
        true
    }

    fn links(&self) -> Links {
        self.file.links()
    }

    fn needs_private_network(&self) -> bool {
        self.file.network == NetworkKind::Private
    }

    fn ports(&self) -> Ports {
        let usual = self.protocol.ports();
        Ports {
            client: self.file.port.unwrap_or(usual.client),
            peer: self.file.peer_port.unwrap_or(usual.peer),
            ..usual
        }
    }

    fn one_port(&self) -> bool {
        self.file.one_port
    }

    fn loses_data(&self) -> bool {
        self.file.forgets
    }

    fn setup(&self, map: &ClusterMap) -> Option<Launch> {
        let (first, _) = map.nodes.first_key_value()?;
        let places = Places::of_node(*first, map, self.links(), &self.file.member);
        Some(self.launch(self.file.setup.as_ref()?, &places, None))
    }

    fn usual_nodes(&self) -> u16 {
        self.file.nodes
    }

    fn reports_own_version(&self) -> bool {
        !matches!(self.file.protocol, Speaks::Command(_))
    }

    fn check(&self, plan: &Plan) -> Result<(), Error> {
        refuses_bugs_and_lossy_disks(self, plan)?;
        faketime::check(plan, plan.bin.as_deref().unwrap_or(&self.file.program()))?;
        self.file.check(plan.nodes).map_err(Error::Plan)
    }

    fn launch(&self, node: NodeId, map: &ClusterMap, plan: &Plan) -> Launch {
        let places = Places::of_node(node, map, self.links(), &self.file.member);
        let mut launch = Own::launch(self, &self.file.start, &places, plan.bin.as_deref());
        let settings = plan.settings_of(node).into_iter();
        launch
            .arguments
            .extend(settings.flat_map(|(flag, value)| [format!("--{flag}").into(), OsString::from(value)]));
        launch
    }
}
