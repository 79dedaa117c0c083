//! Tests of the simulator and the model checker, through their public APIs.

mod model_checker;
mod simulator;
