"""Tests of the rules of nightly CI. They need no build, and `.ci/run` runs them."""
