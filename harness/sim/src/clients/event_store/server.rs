//! The background tasks of a simulated `event-store` process: projections and a consumer group.

use events::Store;
use raft::{NodeId, Now};
use replica::{Call, Replica};

use super::consumers::Consumers;
use super::read_models::ReadModels;
use crate::cluster::disk::SimDisk;
use crate::run::settings::SimSettings;
use crate::system::Background;

pub(crate) struct Server {
    pub(super) read_models: ReadModels,
    pub(super) consumers: Consumers,
}

impl Background<Store> for Server {
    fn begin(second_disk: SimDisk, node: NodeId, boot: u32, settings: &SimSettings) -> Server {
        let read_models = ReadModels::begin(second_disk, node, boot, settings);
        Server { read_models, consumers: Consumers::new(node, boot) }
    }

    fn work(&mut self, replica: &Replica<Store, SimDisk>, disk: &SimDisk, now: Now) -> Vec<Call<()>> {
        let mut calls = self.read_models.work(replica, disk, now);
        calls.extend(self.consumers.work(replica, now));
        calls
    }

    fn is_settled(&self, replica: &Replica<Store, SimDisk>) -> bool {
        self.read_models.is_settled(replica) && self.consumers.is_settled()
    }

    fn failure(&self) -> Option<String> {
        self.read_models.failure()
    }

    fn check(&self, replica: &Replica<Store, SimDisk>, disk: &SimDisk) -> Result<Vec<&'static str>, String> {
        self.read_models.check(replica, disk)
    }
}
