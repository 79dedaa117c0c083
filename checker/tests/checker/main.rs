//! Tests with long histories, which need an optimized build. The other integration tests are in
//! `library-tests`.

mod long_histories;
