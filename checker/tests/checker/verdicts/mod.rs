//! The verdicts and explanations of the built-in checkers on known histories.

mod certificates;
mod corpus;
mod generated;
mod known_verdicts;
mod kv;
mod limits;
mod long_histories;
