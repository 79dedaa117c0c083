//! Lists the deliberate bugs in our systems, each with a name and a description. A bug can be switched on to
//! check that the tests catch it.
//!
//! Each bug is implemented in its system's crate, next to the rule that it breaks. The lists are
//! here so that a program can display them without linking the systems.

pub mod cache;
pub mod event_store;
pub mod kv;
pub mod raft;

/// Identifies a bug in a set of enabled bugs, by its position in its list.
///
/// A process runs only one of our servers, so the servers' lists share one range of positions.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum BugId {
    /// A bug in Raft, the on-disk log, or the replies to clients.
    Raft(u8),
    /// A bug in the server that is built on Raft.
    Server(u8),
}

/// The name and description of a bug.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KnownBug {
    /// The bug's identifier in a set of enabled bugs.
    pub id: BugId,
    /// The bug's command-line name.
    pub name: &'static str,
    /// A short alias, such as `R7`.
    pub number: Option<&'static str>,
    /// A one-sentence description of what the system does wrong.
    pub description: &'static str,
}

impl KnownBug {
    /// Finds the bug in `known` that has this name or number, ignoring case.
    ///
    /// # Errors
    /// No bug in `known` has this name or number.
    pub fn find(known: &[KnownBug], name: &str) -> Result<KnownBug, UnknownBug> {
        known.iter().copied().find(|bug| bug.has_name(name)).ok_or_else(|| UnknownBug(name.to_owned()))
    }

    fn has_name(&self, name: &str) -> bool {
        self.name.eq_ignore_ascii_case(name)
            || self.number.is_some_and(|number| number.eq_ignore_ascii_case(name))
    }
}

/// The error for an unknown bug name.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("unknown bug `{0}`")]
pub struct UnknownBug(String);

/// Defines the enum `Bug` with a list of bugs: `Variant "name" "number": "description" => "expected";`.
/// The last string documents the expected effect: what a client sees, or which property is violated first.
///
/// The caller defines `Bug::ALL` and `Bug::id`.
macro_rules! bugs {
    (
        $(#[$about:meta])* pub enum Bug;
        $($(#[$source:meta])* $bug:ident $name:literal $($number:literal)?: $description:literal => $expected:literal;)*
    ) => {
        $(#[$about])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
        pub enum Bug {
            $(
                #[doc = $description]
                $(#[$source])*
                #[doc = ""]
                #[doc = concat!("Expected effect: ", $expected, ".")]
                $bug,
            )*
        }

        const BUGS: [Bug; KNOWN.len()] = [$(Bug::$bug),*];
        const KNOWN: [$crate::bugs::KnownBug; [$($name),*].len()] = [$($crate::bugs::KnownBug {
            id: Bug::$bug.id(),
            name: $name,
            number: [$(Some($number),)? None][0],
            description: $description,
        }),*];

        const _: () = assert!(BUGS.len() <= 64, "a set of enabled bugs has 64 bits for each list");

        impl Bug {
            /// Returns the bug's names and descriptions.
            pub fn known(self) -> &'static $crate::bugs::KnownBug {
                &KNOWN[self as usize]
            }

            /// Returns the bug's command-line name.
            pub fn name(self) -> &'static str {
                self.known().name
            }
        }

        impl From<Bug> for $crate::bugs::BugId {
            #[inline]
            fn from(bug: Bug) -> $crate::bugs::BugId {
                bug.id()
            }
        }

        impl std::fmt::Display for Bug {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(self.name())
            }
        }

        impl std::str::FromStr for Bug {
            type Err = $crate::bugs::UnknownBug;

            /// Parses the name or number of a bug in [`Bug::ALL`], ignoring case.
            fn from_str(text: &str) -> Result<Bug, $crate::bugs::UnknownBug> {
                let bug = Bug::ALL.into_iter().find(|bug| bug.known().has_name(text));
                bug.ok_or_else(|| $crate::bugs::UnknownBug(text.to_owned()))
            }
        }

        #[cfg(test)]
        #[test]
        fn bug_is_found_by_name_and_number() {
            for bug in Bug::ALL {
                assert_eq!(bug.name().parse(), Ok(bug));
                assert!(bug.known().number.is_none_or(|number| number.to_lowercase().parse() == Ok(bug)));
            }
            assert_eq!("heisenbug".parse::<Bug>().unwrap_err().to_string(), "unknown bug `heisenbug`");
        }
    };
}
use bugs;
