//! Tests with long histories, which need an optimized build. The other integration tests are in `library-tests`.

mod generated;
mod limits;
mod long_histories;
