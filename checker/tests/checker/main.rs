//! Verdicts about histories whose truth is known.

mod certificates;
mod corpus;
mod generated;
mod known_verdicts;
mod kv;
mod limits;
mod long_histories;
