//! Reads and sets the CPU affinity of threads and processes.
//!
//! A benchmark pins the server to its own core, so that it doesn't compete with the load generator.

use std::io;

use nix::sched::{CpuSet, sched_getaffinity, sched_setaffinity};
use nix::unistd::Pid;

/// A set of CPU cores.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Cores(CpuSet);

/// PID 0, which the affinity system calls interpret as the calling thread.
const THIS: Pid = Pid::from_raw(0);

impl Cores {
    /// The cores that the calling thread may use.
    pub fn allowed() -> io::Result<Cores> {
        Ok(Cores(sched_getaffinity(THIS)?))
    }

    /// Splits the set into its first core and the rest. Returns `None` if it has fewer than two.
    pub fn split(self) -> io::Result<Option<(Cores, Cores)>> {
        let Some(first) = self.numbers().next() else { return Ok(None) };
        let mut one = CpuSet::new();
        let mut others = self.0;
        one.set(first)?;
        others.unset(first)?;
        let both = (Cores(one), Cores(others));
        Ok((both.1.count() > 0).then_some(both))
    }

    /// The number of cores.
    pub fn count(self) -> usize {
        self.numbers().count()
    }

    /// Restricts the calling thread to these cores. Threads and processes that it starts later inherit the
    /// restriction.
    pub fn restrict_thread(self) -> io::Result<()> {
        Ok(sched_setaffinity(THIS, &self.0)?)
    }

    fn numbers(self) -> impl Iterator<Item = usize> {
        (0..CpuSet::count()).filter(move |core| self.0.is_set(*core).unwrap_or(false))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn cores_split_into_the_first_and_the_others() {
        let cores = |numbers: &[usize]| {
            let mut set = CpuSet::new();
            for number in numbers {
                set.set(*number).unwrap();
            }
            Cores(set)
        };
        assert_eq!(cores(&[2, 3, 7]).split().unwrap(), Some((cores(&[2]), cores(&[3, 7]))));
        assert_eq!(cores(&[2]).split().unwrap(), None);
        assert_eq!(cores(&[2, 3, 7]).count(), 3);
    }
}
