/* SPDX-License-Identifier: MIT OR Apache-2.0 */
/*
 * Active messages between the MPI ranks of one node, with replies: mpirun -n 4 decouple ./ranks
 * Each rank asks each other rank for many squares. The ranks answer while they compute, and inside MPI.
 */
#define _GNU_SOURCE
#include <decouple.h>
#include <err.h>
#include <mpi.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

enum { REQUEST, REPLY };
enum { INBOX = 1024, QUESTIONS = 1000 };

static int rank, ranks;
static struct decouple_sender **to;
/*
 * A handler must not repeat a send: two handlers would wait for each other. So no inbox may ever be full. A rank has at
 * most `window` open requests to each rank, and an inbox then has at most so many requests and replies of each rank.
 */
static int window, *open_requests;
static uint64_t sum;

static void post(int target, uint64_t kind, uint64_t value)
{
	if (decouple_send(to[target], &(struct decouple_message){{kind, rank, value}}))
		abort();
}

static void receive(const struct decouple_message *message, void *unused)
{
	uint64_t source = message->words[1], value = message->words[2];

	if (message->words[0] == REQUEST) {
		post(source, REPLY, value * value);
	} else {
		open_requests[source]--;
		sum += value;
	}
}

/* Upcalls are masked, so no reply comes between the test and the wait. */
static void await_replies(int target, int most_open)
{
	while (open_requests[target] > most_open)
		decouple_wait(UINT64_MAX);
}

/* MPI carries no descriptors. So each rank fetches the others' rights, which needs the right to trace those ranks. */
static void bind_ranks(MPI_Comm node)
{
	struct { int pid, right; } own = {getpid(), decouple_inbox()}, all[ranks];

	if (own.right < 0)
		errx(1, "%s", decouple_error());
	/* Yama would admit only ancestors. A kernel without Yama refuses this call, and needs none. */
	prctl(PR_SET_PTRACER, PR_SET_PTRACER_ANY);
	MPI_Allgather(&own, 2, MPI_INT, all, 2, MPI_INT, node);
	for (int other = 0; other < ranks; other++) {
		int process = syscall(SYS_pidfd_open, all[other].pid, 0);
		int right = syscall(SYS_pidfd_getfd, process, all[other].right, 0);

		if (right < 0)
			err(1, "cannot fetch the right of rank %d", other);
		if (decouple_bind(right, &to[other]))
			errx(1, "%s", decouple_error());
		close(right);
		close(process);
	}
	MPI_Barrier(node);
}

int main(int argc, char **argv)
{
	uint64_t expected = 0;
	MPI_Comm node;

	MPI_Init(&argc, &argv);
	MPI_Comm_split_type(MPI_COMM_WORLD, MPI_COMM_TYPE_SHARED, 0, MPI_INFO_NULL, &node);
	MPI_Comm_rank(node, &rank);
	MPI_Comm_size(node, &ranks);
	window = INBOX / 2 / ranks;
	to = calloc(ranks, sizeof *to);
	open_requests = calloc(ranks, sizeof *open_requests);
	if (!window || !to || !open_requests)
		errx(1, "a node may have %d ranks at most", INBOX / 2);
	if (decouple_upcalls_start(&(struct decouple_handlers){.message = receive}))
		errx(1, "%s", decouple_error());
	bind_ranks(node);

	for (uint64_t question = 1; question <= QUESTIONS; question++) {
		for (int step = 1; step < ranks; step++) {
			int target = (rank + step) % ranks;

			decouple_mask();
			await_replies(target, window - 1);
			open_requests[target]++;
			post(target, REQUEST, question);
			decouple_unmask();
			expected += question * question;
		}
	}
	decouple_mask();
	for (int target = 0; target < ranks; target++)
		await_replies(target, 0);
	decouple_unmask();

	/* Other ranks may still ask. */
	MPI_Barrier(node);
	decouple_upcalls_stop();
	printf("rank %d: the replies are %s\n", rank, sum == expected ? "right" : "wrong");
	MPI_Finalize();
	return sum != expected;
}
