//! Lists the deliberate bugs in our systems, each with a name and a description. A bug can be switched on to
//! check that the tests catch it.
//!
//! Each bug is implemented in its system's crate, next to the rule that it breaks. The lists are
//! here so that a program can display them without linking the systems.

pub mod cache;
pub mod cache_added;
pub mod event_store;
pub mod event_store_added;
pub mod kv;
pub mod kv_added;
pub mod raft;

/// The name and description of a bug.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct KnownBug {
    /// The bug's command-line name.
    pub name: &'static str,
    /// A short alias, such as `R7`.
    pub number: Option<&'static str>,
    /// A one-sentence description of what the system does wrong.
    pub description: &'static str,
}

/// The error for an unknown bug name.
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
#[error("unknown bug `{0}`")]
pub struct UnknownBug(String);

impl UnknownBug {
    /// Creates the error, for bug lists that are defined outside this crate.
    pub fn new(name: &str) -> UnknownBug {
        UnknownBug(name.to_owned())
    }
}

/// Defines the enum `Bug` with a list of bugs: `Variant "name" "number": "description" => "expected";`.
/// The last string documents the expected effect: what a client sees, or which property is violated first.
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
            name: $name,
            number: [$(Some($number),)? None][0],
            description: $description,
        }),*];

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

        impl std::fmt::Display for Bug {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(self.name())
            }
        }

        impl std::str::FromStr for Bug {
            type Err = $crate::bugs::UnknownBug;

            /// Parses the name or number of a bug in [`Bug::ALL`], ignoring case.
            fn from_str(text: &str) -> Result<Bug, $crate::bugs::UnknownBug> {
                let is_meant = |bug: &Bug| {
                    let known = bug.known();
                    [Some(known.name), known.number].into_iter().flatten().any(|name| name.eq_ignore_ascii_case(text))
                };
                Bug::ALL.iter().copied().find(is_meant).ok_or_else(|| $crate::bugs::UnknownBug::new(text))
            }
        }

        #[cfg(test)]
        #[test]
        fn bug_is_found_by_name_and_number() {
            for bug in Bug::ALL.iter().copied() {
                assert_eq!(bug.name().parse(), Ok(bug));
                assert!(bug.known().number.is_none_or(|number| number.to_lowercase().parse() == Ok(bug)));
            }
            assert_eq!("heisenbug".parse::<Bug>().unwrap_err().to_string(), "unknown bug `heisenbug`");
        }
    };
}
use bugs;
