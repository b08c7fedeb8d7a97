use gossip_pool::{Error, Phase, Pool};

const TILES: usize = 4;
const SIDE: usize = 32;

fn main() -> Result<(), Error> {
    let pool = Pool::open()?;
    let mut phase = Phase::new();
    // A tile of the Hilbert matrix, whose element (i, j) is 1 / (i + j + 1).
    let make = phase.function("make", |(row, column): (usize, usize), _: Vec<()>, _| {
        let element = |at| 1.0 / (row * SIDE + at / SIDE + column * SIDE + at % SIDE + 1) as f64;
        Ok((0..SIDE * SIDE).map(element).collect::<Vec<f64>>())
    });
    // The product of the first two inputs, plus the third input if there is one.
    let multiply = phase.function("multiply", |(), tiles: Vec<Vec<f64>>, _| {
        let product = |at| (0..SIDE).map(|k| tiles[0][at / SIDE * SIDE + k] * tiles[1][k * SIDE + at % SIDE]).sum();
        let element = |at: usize| -> f64 { tiles.get(2).map_or(product(at), |sum| sum[at] + product(at)) };
        Ok((0..SIDE * SIDE).map(element).collect::<Vec<f64>>())
    });

    let places = || (0..TILES * TILES).map(|tile| (tile / TILES, tile % TILES));
    let matrix: Vec<_> = places().map(|place| phase.spawn(make, &place, &[])).collect();
    let mut square = Vec::new();
    for (row, column) in places() {
        let mut sum = phase.spawn(multiply, &(), &[matrix[row * TILES], matrix[column]]);
        for k in 1..TILES {
            sum = phase.spawn(multiply, &(), &[matrix[row * TILES + k], matrix[k * TILES + column], sum]);
        }
        square.push(sum);
    }
    pool.run(&mut phase)?;

    let corner = phase.value(square[0])?[0];
    pool.once(|| println!("the first element of the square is {corner:.10}"))
}
