"""Counts words on all ranks and merges the counts: an interpreter's objects, small messages and pickled ones."""

from collections import Counter

import mpi4py

# With threads Open MPI uses cmpxchg16b, which the emulated machine lacks (docs/testing.md).
mpi4py.rc.threads = False

# This import calls MPI_Init, so the setting above comes first.
from mpi4py import MPI

WORDS = 30_000
ROUNDS = 30

world = MPI.COMM_WORLD
total = Counter()
for turn in range(ROUNDS):
    # The first round warms up.
    if turn == 1:
        begun = MPI.Wtime()
    share = range(world.rank, WORDS // ROUNDS, world.size)
    counts = Counter(f"word{(i * i + turn) % 997}" for i in share)
    for other in world.allgather(counts):
        total.update(other)
seconds = MPI.Wtime() - begun
assert world.allreduce(sum(total.values())) == world.size * WORDS
if world.rank == 0:
    print("loop:", seconds, "s")
    print("answer:", len(total), total.most_common(1)[0][1], sum(int(word[4:]) * n for word, n in total.items()))
