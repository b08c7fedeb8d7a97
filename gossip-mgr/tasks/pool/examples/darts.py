"""Monte Carlo: each task throws darts at a square, and counts the hits in its circle."""

import random

from gossip_pool import Phase, Pool


def throw(seed: int, darts: int) -> int:
    dice = random.Random(seed)
    return sum(dice.random() ** 2 + dice.random() ** 2 < 1 for _ in range(darts))


def estimate(hits: list[int], darts: int) -> float:
    return 4 * sum(hits) / (len(hits) * darts)


with Pool() as pool:
    phase = Phase()
    hits = [phase.spawn(throw, seed, 2000) for seed in range(200)]
    pi = phase.spawn(estimate, hits, 2000)
    pool.run(phase)
    pool.once(lambda: print(f"pi is about {pi.value():.2f}"))
