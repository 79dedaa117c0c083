//! The public modules that gather items from several layers. They have no code of their own.

pub mod protocol {
    //! The interface for a protocol: clients, probes, and changes of membership.

    pub use crate::cluster::interface::protocol::{
        Client, ClientError, NoAgreement, NodeStatus, PendingOp, Probe, Protocol, WeakerLevel,
    };
    #[doc(hidden)]
    pub use crate::released::systems::{PROTOCOLS, named};
}

pub mod system {
    //! The systems under test, and how their nodes are started.

    pub use system_file::Timeouts;
    pub use system_url::{split_password, take_password};

    pub use crate::cluster::addresses::{ClusterMap, Endpoints, Links};
    pub use crate::cluster::interface::system::{Commands, System};
    pub use crate::paths::{is_compose_file, is_file};
    pub use crate::released::system_file as file;
    #[doc(hidden)]
    pub use crate::released::systems::{PROTOCOLS, named, systems};
    pub use crate::settings::layout::{Layout, LeaderSource, Ports};
    pub use crate::systems::{FROM_ENVIRONMENT, catalogue, draft_system_file, find, find_with};
}

pub mod etcd {
    //! The client for the etcd v3 API, and its benchmarks.

    #[cfg(feature = "bench")]
    pub use crate::benchmarks::etcd as bench;
    pub use crate::clients::etcd::{DEFINITE, Etcd};

    pub mod systems {
        //! The bundled `raft-node` system, which speaks etcd's protocol. etcd itself is defined in
        //! [`crate::system::catalogue`].

        pub use crate::clients::etcd::system::Raft;
        #[doc(hidden)]
        pub use crate::released::systems::Etcd;
    }
}

pub mod redis {
    //! The Redis client, the bundled cache, and their benchmarks.

    #[cfg(feature = "bench")]
    pub use crate::benchmarks::redis as bench;
    pub use crate::clients::redis::{DEFINITE, Redis, cache};

    #[doc(hidden)]
    pub mod system {
        pub use crate::released::systems::Redis;
    }
}

pub mod kurrent {
    //! The Kurrent streams client, the bundled event store, and their benchmarks.

    #[cfg(feature = "bench")]
    pub use crate::benchmarks::kurrent as bench;
    pub use crate::clients::kurrent::{EventStore, Kurrent};
}
