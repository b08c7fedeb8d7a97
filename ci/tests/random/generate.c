/* Programs from seeds, and programs as text. */
#include "program.h"

static const char *const actors[ACTORS] = { "main", "second", "third", "outsider" };

static const struct {
	const char *name;
	int weight;
	bool outsider_may;
	struct { const char *name; int range; } arguments[4];
} operations[OPERATIONS] = {
	[OPEN] = { "open", 4, false, { { "slot", SLOTS }, { "kind", KINDS } } },
	[CLOSE] = { "close", 4, false, { { "slot", SLOTS }, { "manner", 3 } } },
	[FEED] = { "feed", 3, true, { { "slot", SLOTS }, { "urgent", 2 } } },
	[DRAIN] = { "drain", 4, false, { { "slot", SLOTS } } },
	[TUNE] = { "tune", 1, false, { { "slot", SLOTS }, { "setting", 3 } } },
	[LOOK] = { "look", 12, false, { { "way", WAYS }, { "slots", 1 << SLOTS }, { "events", 2 * EVENT_SETS }, { "repeats", 40 } } },
	[MASK] = { "mask", 4, false, { { "signals", 1 << SIGNALS }, { "repeats", 12 } } },
	[DISPOSE] = { "dispose", 2, false, { { "signal", SIGNALS }, { "disposition", 4 } } },
	[SEND] = { "send", 4, true, { { "signal", SIGNALS }, { "target", THREADS + 1 } } },
	[PENDING] = { "pending", 2, false },
	[CLOCK] = { "clock", 5, true, { { "clock", CLOCKS }, { "thread", THREADS }, { "repeats", 12 } } },
	[COMPUTE] = { "compute", 2, false, { { "us", 3000 } } },
	[MAP] = { "map", 2, false, { { "state", PAGE_STATES } } },
	[TOUCH] = { "touch", 2, false, { { "value", 100 } } },
	[FORK] = { "fork", 1, false, { { "exec", 2 }, { "decouple", 2 } } },
	[MOVE] = { "move", 5, true, { { "thread", THREADS }, { "onto", 2 }, { "pause", 2 } } },
	[REST] = { "rest", 2, false, { { "sleeps", 2 } } },
	[RACE_FEED] = { "race-feed", 4, false, { { "partner", ACTORS }, { "slot", SLOTS }, { "way", WAYS }, { "filler", FILLERS } } },
	[RACE_CLOSE] = { "race-close", 1, false, { { "partner", THREADS }, { "slot", SLOTS }, { "us", 300 } } },
	[RACE_SIGNAL] = { "race-signal", 1, false, { { "partner", ACTORS }, { "signal", SIGNALS }, { "filler", FILLERS } } },
	[RACE_WAKE] = { "race-wake", 1, false, { { "partner", THREADS }, { "us", 300 } } },
};

bool is_race(const struct step *step) { return step->operation >= RACE_FEED; }

static int choose(const int *weights, int count)
{
	int sum = 0, index = 0;

	for (int i = 0; i < count; i++)
		sum += weights[i];
	for (sum = random() % sum; sum >= weights[index]; index++)
		sum -= weights[index];
	return index;
}

/* Each program prefers one value of each argument. */
static int favourites[OPERATIONS][4], slots;
/* So many of the threads may move. Most real programs have only their main thread on a core. */
static int movers;

static struct step random_step(int actor, enum operation operation)
{
	struct step step = { actor == OUTSIDER && !operations[operation].outsider_may ? 0 : actor, operation };

	for (int j = 0; j < 4 && operations[operation].arguments[j].name; j++) {
		bool is_slot = !strcmp(operations[operation].arguments[j].name, "slot");

		step.arguments[j] = (random() % 2 ? favourites[operation][j] : random()) %
				    (is_slot ? slots : operations[operation].arguments[j].range);
	}
	if (operation == MOVE)
		step.arguments[0] %= movers;
	return step;
}

#define ONE_OF(...) ((enum operation[]){ __VA_ARGS__ }[random() % COUNT(((enum operation[]){ __VA_ARGS__ }))])

enum { PHRASE_STEPS = 6 };

/*
 * A stale copy of Linux's state shows only after a certain order of steps, which chance alone would hardly give. A thread
 * on a core uses something, the outsider disturbs that thread, another thread makes a change, and the first one looks again.
 */
static void add_phrase(struct step *steps)
{
	int user = random() % movers, other = (user + 1 + random() % (THREADS - 1)) % THREADS;

	steps[0] = (struct step){ user, MOVE, { user, true, true } };
	steps[1] = random_step(user, REST);
	steps[2] = random_step(user, ONE_OF(LOOK, LOOK, LOOK, CLOCK, MASK));
	/* Most looks should be of the kind that a core answers. */
	if (steps[2].operation == LOOK && random() % 4)
		steps[2] = (struct step){ user, LOOK, { random() % 2 ? BY_POLL : BY_PPOLL, (1 << slots) - 1, random() % 3, 20 } };
	steps[3] = random() % 2 ? (struct step){ OUTSIDER, MOVE, { user, false, random() % 4 > 0 } } :
				  random_step(OUTSIDER, ONE_OF(FEED, SEND, CLOCK));
	steps[4] = random_step(other, ONE_OF(CLOSE, CLOSE, FEED, OPEN, TUNE, CLOCK, SEND));
	steps[5] = steps[2];
}

/*
 * Each program leaves about half of the operations out. A fault needs a few certain steps in a row, and a program that has
 * only those meets it much sooner.
 */
void generate(struct program *program, unsigned int seed)
{
	int weights[OPERATIONS], shares[ACTORS], count = 0;
	struct step *steps = program->steps;

	srandom(seed);
	for (int i = 0; i < OPERATIONS; i++) {
		weights[i] = i == OPEN || random() % 2 ? operations[i].weight : 0;
		for (int j = 0; j < 4; j++)
			favourites[i][j] = random();
	}
	for (int i = 0; i < ACTORS; i++)
		shares[i] = i ? random() % 4 : 4;
	program->is_init = random() % 2;
	movers = random() % 3 ? 1 : THREADS;
	for (slots = 1 + random() % SLOTS; count < slots; count++) {
		steps[count] = random_step(0, OPEN);
		steps[count].arguments[0] = count;
	}
	steps[count++] = (struct step){ 0, MOVE, { 0, true, true } };
	while (count < MOST_STEPS) {
		if (random() % 8 == 0 && count + PHRASE_STEPS <= MOST_STEPS) {
			add_phrase(steps + count);
			count += PHRASE_STEPS;
		} else {
			int actor = choose(shares, ACTORS);

			steps[count++] = random_step(actor, choose(weights, OPERATIONS));
		}
	}
	program->count = count;
}

void print_step(const struct step *step)
{
	printf("%s %s", actors[step->actor], operations[step->operation].name);
	for (int j = 0; j < 4 && operations[step->operation].arguments[j].name; j++)
		printf(" %s=%d", operations[step->operation].arguments[j].name, step->arguments[j]);
}

void print_program(const struct program *program)
{
	printf("  init=%d\n", program->is_init);
	for (int i = 0; i < program->count; i++)
		printf("  "), print_step(&program->steps[i]), printf("\n");
}

/* Reads the output of print_program() from the standard input. */
bool read_program(struct program *program)
{
	char actor[16], name[16];
	int is_init;

	if (scanf(" init=%d", &is_init) != 1)
		return false;
	*program = (struct program){ is_init };
	while (scanf("%15s %15s", actor, name) == 2) {
		struct step step = { 0 };

		while (step.actor < ACTORS && strcmp(actor, actors[step.actor]))
			step.actor++;
		while (step.operation < OPERATIONS && strcmp(name, operations[step.operation].name))
			step.operation++;
		if (step.actor == ACTORS || step.operation == OPERATIONS || program->count == MOST_STEPS)
			return false;
		for (int j = 0; j < 4 && operations[step.operation].arguments[j].name; j++)
			if (scanf(" %*[a-z]=%d", &step.arguments[j]) != 1 || step.arguments[j] < 0 ||
			    step.arguments[j] >= operations[step.operation].arguments[j].range)
				return false;
		program->steps[program->count++] = step;
	}
	return feof(stdin);
}
