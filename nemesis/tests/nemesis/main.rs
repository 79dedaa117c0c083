//! Tests of faults, their effects and their schedules.

mod cues;
mod effects;
mod faults;
mod files;
mod moments;
mod play;
mod random_schedules;
mod recoveries;
mod request_priorities;
mod requests;
mod roles;
