//! Sorts roles topologically by their startup dependencies.

use itertools::Itertools as _;

/// Returns the role indexes in startup order. `after[i]` lists the roles that role `i` waits for.
///
/// If there is a cycle, the error lists its roles, each of which waits for the next.
pub(super) fn start_order(after: &[Vec<usize>]) -> Result<Vec<usize>, Vec<usize>> {
    let mut order = Vec::new();
    while let Some(waiting) = (0..after.len()).find(|role| !order.contains(role)) {
        // Follow the dependencies until reaching a role that waits for no unstarted role.
        let mut chain = vec![waiting];
        let mut role = waiting;
        while let Some(&next) = after[role].iter().find(|next| !order.contains(*next)) {
            if let Some((first, _)) = chain.iter().find_position(|earlier| **earlier == next) {
                return Err(chain.split_off(first));
            }
            chain.push(next);
            role = next;
        }
        order.push(role);
    }
    Ok(order)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn roles_start_after_those_that_they_wait_for() {
        assert_eq!(start_order(&[vec![1, 2], vec![2], vec![], vec![]]), Ok(vec![2, 1, 0, 3]));
    }

    #[test]
    fn cycle_has_only_the_roles_that_wait_for_each_other() {
        assert_eq!(start_order(&[vec![1], vec![2], vec![1]]), Err(vec![1, 2]));
        assert_eq!(start_order(&[vec![], vec![1]]), Err(vec![1]));
    }
}
