//! The ways to share out cores.

use super::Demand;

/// A rule by which tenants get cores.
pub trait Policy {
    /// The cores of each tenant: at most its `most`, and `cores` in all.
    fn share(&self, demands: &[Demand<'_>], cores: usize) -> Vec<usize>;
}

/// Gives out `free` cores, one at a time and in turn, until each tenant has its `wish`.
fn in_turn(shares: &mut [usize], wishes: &[usize], free: &mut usize) {
    while *free > 0 {
        let Some(poorest) = (0..shares.len()).filter(|&at| shares[at] < wishes[at]).min_by_key(|&at| shares[at]) else {
            return;
        };
        shares[poorest] += 1;
        *free -= 1;
    }
}

/// Gives each tenant one core, then the targets their needs, and then each tenant its `wish` in turn. Small needs come
/// first, so that most targets are met. A target that cannot be met holds up no other one.
fn targets_first(demands: &[Demand<'_>], mut free: usize, wish: impl Fn(&Demand<'_>) -> usize) -> Vec<usize> {
    let mut shares = vec![0; demands.len()];
    in_turn(&mut shares, &vec![1; demands.len()], &mut free);
    let reachable = |demand: &Demand<'_>| demand.needs().filter(|&needs| demand.miss(needs).is_none());
    let mut needs: Vec<(usize, usize)> =
        demands.iter().enumerate().filter_map(|(at, demand)| Some((reachable(demand)?, at))).collect();
    needs.sort_unstable();
    for (needs, at) in needs {
        let more = needs.saturating_sub(shares[at]).min(free);
        (shares[at], free) = (shares[at] + more, free - more);
    }
    in_turn(&mut shares, &demands.iter().map(wish).collect::<Vec<_>>(), &mut free);
    shares
}

/// Equal shares, whatever the targets are.
pub struct Equal;

impl Policy for Equal {
    fn share(&self, demands: &[Demand<'_>], mut cores: usize) -> Vec<usize> {
        let mut shares = vec![0; demands.len()];
        in_turn(&mut shares, &demands.iter().map(|demand| demand.most).collect::<Vec<_>>(), &mut cores);
        shares
    }
}

/// The fewest cores that meet each target. Tenants without a target share the rest.
pub struct Fewest;

impl Policy for Fewest {
    fn share(&self, demands: &[Demand<'_>], cores: usize) -> Vec<usize> {
        targets_first(demands, cores, |demand| demand.needs().unwrap_or(demand.most))
    }
}

/// The cores on which a step takes the least energy, but no fewer than a target needs.
pub struct LeastEnergy {
    /// The power of a core that computes.
    pub core_watts: f64,
    /// The power of the rest of the node, which a job that ends sooner saves. The tenants share it.
    pub node_watts: f64,
}

impl Policy for LeastEnergy {
    fn share(&self, demands: &[Demand<'_>], cores: usize) -> Vec<usize> {
        let rest = self.node_watts / demands.len() as f64;
        targets_first(demands, cores, |demand| {
            let joules = |cores| Some((demand.model.seconds(cores)? * (rest + self.core_watts * cores as f64), cores));
            let choices = (demand.needs().unwrap_or(1)..=demand.most).filter_map(joules);
            choices.min_by(|one, other| one.0.total_cmp(&other.0)).map_or(demand.most, |(_, cores)| cores)
        })
    }
}

/// The least sum of squared delays, each in units of its target (the idea of Tessellation's Pacora). On a
/// node that is too small all tenants are a little late, where [`Fewest`] makes one tenant very late.
pub struct Response;

impl Policy for Response {
    fn share(&self, demands: &[Demand<'_>], mut free: usize) -> Vec<usize> {
        let mut shares = vec![0; demands.len()];
        in_turn(&mut shares, &vec![1; demands.len()], &mut free);
        let penalty = |demand: &Demand<'_>, cores| demand.strain(cores).map_or(0.0, |it| (it - 1.0).max(0.0).powi(2));
        // The penalties are convex. So the best use of each next core leads to the best use of all.
        while free > 0 {
            let gain = |at: usize| (penalty(&demands[at], shares[at]) - penalty(&demands[at], shares[at] + 1), at);
            let gains = (0..demands.len()).filter(|&at| shares[at] < demands[at].most).map(gain);
            let Some((_, best)) = gains.filter(|&(gain, _)| gain > 0.0).max_by(|one, other| one.0.total_cmp(&other.0))
            else {
                break;
            };
            (shares[best], free) = (shares[best] + 1, free - 1);
        }
        let wishes: Vec<usize> = demands.iter().map(|demand| demand.needs().map_or(demand.most, |_| 1)).collect();
        in_turn(&mut shares, &wishes, &mut free);
        shares
    }
}

#[cfg(test)]
mod tests {
    use super::super::{Model, decide};
    use super::*;
    use crate::rng::Rng;

    const ENERGY: LeastEnergy = LeastEnergy { core_watts: 5.0, node_watts: 80.0 };

    fn model(work: f64, serial: f64) -> Model {
        let mut model = Model::default();
        [2, 1].into_iter().for_each(|cores| model.learn(cores, work * (serial + (1.0 - serial) / cores as f64)));
        model
    }

    fn demand(model: &Model, limit: Option<f64>) -> Demand<'_> {
        Demand { most: 16, limit, model }
    }

    #[test]
    fn targets_get_what_they_need_and_the_others_get_the_rest() {
        let scales = model(1.0, 0.0);
        let demands = [demand(&scales, Some(0.3)), demand(&scales, Some(2.0)), demand(&scales, None)];
        assert_eq!(Equal.share(&demands, 12), [4, 4, 4]);
        assert_eq!(Fewest.share(&demands, 12), [4, 1, 7]);
        assert_eq!(Response.share(&demands, 12), [4, 1, 7]);
        assert_eq!(Fewest.share(&demands[..2], 12), [4, 1]);
    }

    #[test]
    fn on_a_small_node_one_policy_meets_a_target_and_the_other_spreads_the_delay() {
        let scales = model(1.0, 0.0);
        let demands = [demand(&scales, Some(0.2)); 2];
        assert_eq!(Fewest.share(&demands, 8), [6, 2]);
        assert_eq!(Response.share(&demands, 8), [4, 4]);
        assert!(
            decide(&Fewest, &demands, 8)[1]
                .reason
                .starts_with("other tenants need the cores: a step takes 0.500 s on 2")
        );
    }

    #[test]
    fn a_target_out_of_reach_is_named_and_holds_up_no_other() {
        let (stalls, scales) = (model(1.0, 0.5), model(1.0, 0.0));
        let decisions = decide(&Fewest, &[demand(&stalls, Some(0.4)), demand(&scales, Some(0.2))], 8);
        assert_eq!([decisions[0].cores, decisions[1].cores], [2, 6]);
        assert_eq!(
            decisions[0].reason,
            "no number of cores reaches the target: a step takes 0.531 s on 16, and the target allows 0.400 s"
        );
    }

    #[test]
    fn least_energy_ends_where_one_more_core_costs_more_than_it_saves() {
        // (0.2 + 0.8 / n) * (80 + 5 n) is least at n = 8.
        let model = model(1.0, 0.2);
        assert_eq!(ENERGY.share(&[demand(&model, None)], 16), [8]);
        assert_eq!(ENERGY.share(&[demand(&model, Some(0.32))], 16), [12]);
    }

    #[test]
    fn no_policy_gives_out_more_than_there_is_or_leaves_a_tenant_without_a_core() {
        let mut rng = Rng::new(37, 0);
        let mut below = |end: u64| rng.below(end) as usize;
        for _ in 0..500 {
            let mut models = vec![Model::default(); below(6)];
            for model in &mut models {
                (0..below(4)).for_each(|_| model.learn(below(9), below(100) as f64 / 10.0));
            }
            let limit = |tenths: usize| (tenths < 20).then_some(tenths as f64 / 10.0);
            let demands: Vec<_> =
                models.iter().map(|model| Demand { most: 1 + below(8), limit: limit(below(30)), model }).collect();
            let cores = below(20);
            for policy in [&Equal as &dyn Policy, &Fewest, &ENERGY, &Response] {
                let shares = policy.share(&demands, cores);
                assert!(shares.iter().sum::<usize>() <= cores, "{demands:?}: {shares:?}");
                assert!(shares.iter().zip(&demands).all(|(&share, demand)| share <= demand.most));
                assert_eq!(shares.iter().filter(|&&share| share > 0).count(), demands.len().min(cores));
            }
        }
    }
}
