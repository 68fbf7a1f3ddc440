//! Places points on a line, given rough distances between some of them (weighted least squares).

use crate::linear::search::{Halt, Meter};

/// The iteration ends when the squared forces have fallen to this fraction.
const TOLERANCE: f64 = 1e-10;
const ITERATIONS_MAX: usize = 5000;

/// `to` should come about `length` after `from`. The error is expected to grow with the length.
pub(super) struct Spring {
    pub(super) from: u32,
    pub(super) to: u32,
    pub(super) length: f64,
}

/// Returns each point's group and its position. Springs connect the points of a group, which has
/// the number of its highest point. The positions of different groups are unrelated.
pub(super) fn relax(
    points: usize,
    springs: &[Spring],
    meter: &mut Meter<'_>,
) -> Result<Vec<(u32, f64)>, Halt> {
    let stiffness = |spring: &Spring| spring.length.powi(-2);
    let (mut forces, mut totals) = (vec![0.0; points], vec![f64::MIN_POSITIVE; points]);
    for spring in springs {
        for (point, sign) in [(spring.from, -1.0), (spring.to, 1.0)] {
            forces[point as usize] += sign * spring.length * stiffness(spring);
            totals[point as usize] += stiffness(spring);
        }
    }
    // The conjugate gradient method, with the diagonal as its preconditioner.
    let (mut positions, mut direction) = (vec![0.0; points], vec![0.0; points]);
    let size = |forces: &[f64]| forces.iter().zip(&totals).map(|(f, t)| f * f / t).sum::<f64>();
    let (first, mut previous) = (size(&forces), f64::INFINITY);
    let mut response = vec![0.0; points];
    for _ in 0..ITERATIONS_MAX {
        meter.work(points + springs.len())?;
        let current = size(&forces);
        if current <= first * TOLERANCE {
            break;
        }
        for point in 0..points {
            direction[point] =
                forces[point] / totals[point] + direction[point] * current / previous;
        }
        response.fill(0.0);
        for spring in springs {
            let (from, to) = (spring.from as usize, spring.to as usize);
            let pull = (direction[to] - direction[from]) * stiffness(spring);
            response[to] += pull;
            response[from] -= pull;
        }
        let step = current / direction.iter().zip(&response).map(|(d, r)| d * r).sum::<f64>();
        for point in 0..points {
            positions[point] += step * direction[point];
            forces[point] -= step * response[point];
        }
        previous = current;
    }
    Ok(groups(points, springs).into_iter().zip(positions).collect())
}

/// The highest point that each point is connected to (union-find).
fn groups(points: usize, springs: &[Spring]) -> Vec<u32> {
    let mut parents: Vec<u32> = (0..points as u32).collect();
    for spring in springs {
        let [one, other] = [spring.from, spring.to].map(|mut point| {
            while parents[point as usize] != point {
                parents[point as usize] = parents[parents[point as usize] as usize];
                point = parents[point as usize];
            }
            point
        });
        parents[one.min(other) as usize] = one.max(other);
    }
    for point in (0..points).rev() {
        parents[point] = parents[parents[point] as usize];
    }
    parents
}
