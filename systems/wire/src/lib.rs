//! The project's `.proto` files and the Rust code that is generated from them.
//!
//! The generated code is checked in, so a normal build needs no protobuf compiler, build script or build
//! dependencies. After changing a `.proto` file, regenerate the code:
//!
//! ```text
//! cargo run --manifest-path systems/wire/xtask/Cargo.toml             # writes src/generated anew
//! cargo run --manifest-path systems/wire/xtask/Cargo.toml -- --check  # says which file is out of date
//! ```
//!
//! Every `bytes` field is a [`bytes::Bytes`] that points into the received message. A value can therefore get
//! from the receive buffer to the store without being copied.
#![forbid(unsafe_code)]

pub mod schema;
mod unary;

/// Clients and servers for the etcd v3 API: `KV`, `Watch`, `Lease`, `Cluster`, `Maintenance` and `Auth`.
pub mod etcdserverpb {
    #![expect(clippy::pedantic, missing_docs, unused_qualifications, reason = "generated code")]
    #![expect(clippy::allow_attributes_without_reason, reason = "generated code")]
    include!("generated/etcdserverpb.rs");
}

/// The `Lock` service of the etcd v3 API.
pub mod v3lockpb {
    #![expect(clippy::pedantic, missing_docs, unused_qualifications, reason = "generated code")]
    #![expect(clippy::allow_attributes_without_reason, reason = "generated code")]
    include!("generated/v3lockpb.rs");
}

/// The `Election` service of the etcd v3 API.
pub mod v3electionpb {
    #![expect(clippy::pedantic, missing_docs, unused_qualifications, reason = "generated code")]
    #![expect(clippy::allow_attributes_without_reason, reason = "generated code")]
    include!("generated/v3electionpb.rs");
}

/// The key-value types of the etcd v3 API.
pub mod mvccpb {
    #![expect(clippy::pedantic, missing_docs, reason = "generated code")]
    include!("generated/mvccpb.rs");
}

/// The supported subset of the `KurrentDB` (`EventStoreDB`) client API.
pub mod event_store {
    /// The services and their shared message types.
    pub mod client {
        #![expect(missing_docs, reason = "generated code")]
        include!("generated/event_store.client.rs");

        /// Appending to streams, and reading them.
        pub mod streams {
            #![expect(clippy::pedantic, clippy::large_enum_variant, reason = "generated code")]
            #![expect(missing_docs, unused_qualifications, reason = "generated code")]
            #![expect(clippy::allow_attributes_without_reason, reason = "generated code")]
            include!("generated/event_store.client.streams.rs");
        }

        /// Cluster member discovery.
        pub mod gossip {
            #![expect(clippy::pedantic, missing_docs, unused_qualifications, reason = "generated code")]
            #![expect(clippy::allow_attributes_without_reason, reason = "generated code")]
            include!("generated/event_store.client.gossip.rs");
        }

        /// Discovery of the features that a server supports.
        pub mod server_features {
            #![expect(clippy::pedantic, missing_docs, unused_qualifications, reason = "generated code")]
            #![expect(clippy::allow_attributes_without_reason, reason = "generated code")]
            include!("generated/event_store.client.server_features.rs");
        }

        /// Persistent subscriptions.
        pub mod groups {
            #![expect(clippy::pedantic, clippy::large_enum_variant, reason = "generated code")]
            #![expect(missing_docs, unused_qualifications, reason = "generated code")]
            #![expect(clippy::allow_attributes_without_reason, reason = "generated code")]
            include!("generated/event_store.client.persistent_subscriptions.rs");
        }

        /// Atomic appends to multiple streams.
        pub mod appends {
            #![expect(clippy::pedantic, missing_docs, unused_qualifications, reason = "generated code")]
            #![expect(clippy::allow_attributes_without_reason, reason = "generated code")]
            include!("generated/kurrentdb.protocol.v2.streams.rs");
        }

        /// The API for the built-in projections of `KurrentDB`.
        pub mod projections {
            #![expect(clippy::pedantic, missing_docs, unused_qualifications, reason = "generated code")]
            #![expect(clippy::allow_attributes_without_reason, reason = "generated code")]
            include!("generated/event_store.client.projections.rs");
        }

        /// User management.
        pub mod users {
            #![expect(clippy::pedantic, missing_docs, unused_qualifications, reason = "generated code")]
            #![expect(clippy::allow_attributes_without_reason, reason = "generated code")]
            include!("generated/event_store.client.users.rs");
        }
    }
}

/// Projections of `event-store`, and queries of their state.
pub mod read_models {
    #![expect(clippy::pedantic, unused_qualifications, reason = "generated code")]
    #![expect(clippy::allow_attributes_without_reason, reason = "generated code")]
    include!("generated/events.v1.rs");
}

/// The service that `event-store backup` uses to copy a running node's data.
pub mod backup {
    #![expect(clippy::pedantic, unused_qualifications, reason = "generated code")]
    #![expect(clippy::allow_attributes_without_reason, reason = "generated code")]
    include!("generated/events.backup.v1.rs");
}

/// The protocol between the nodes of a cluster.
pub mod peer {
    #![expect(clippy::pedantic, unused_qualifications, reason = "generated code")]
    #![expect(clippy::allow_attributes_without_reason, reason = "generated code")]
    include!("generated/cluster.peer.v1.rs");
}
