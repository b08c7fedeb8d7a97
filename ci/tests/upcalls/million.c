/* Two processes send each other messages while they are moved, get signals and fork: million MESSAGES SEED */
#include "../../../fwq/lab/programs/upcalls/common.h"

static volatile uint64_t received;
static volatile bool is_to_fork;

static struct decouple_message message_for(uint64_t number)
{
	struct decouple_message message;

	for (int i = 0; i < 7; i++)
		message.words[i] = (number + i) * 0x9e3779b97f4a7c15;
	return message;
}

static void spoil(void *unused)
{
	asm volatile("vzeroall; fldpi; fstp %%st" : : : "memory");
}

static void receive(const struct decouple_message *message, void *unused)
{
	struct decouple_message wanted = message_for(received++);

	MUST(!memcmp(message, &wanted, sizeof wanted));
	spoil(NULL);
}

static void on_signal(int signal)
{
	is_to_fork |= signal == SIGUSR2;
}

/* Keeps values in all vector registers, in the general ones that a call destroys, and in the flags for a while. */
__attribute__((noipa)) static void hold_registers(uint64_t seed, long turns)
{
#define VECTORS ".irp n, 0, 1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 11, 12, 13, 14, 15;"
#define GENERAL ".irp r, rax, rdx, rsi, rdi, r8, r9, r10, r11;"
	static uint64_t before[64], after[64];
	uint64_t sum = seed;

	before[seed % 64] = seed * 0x9e3779b97f4a7c15;
	asm volatile(VECTORS "vmovdqu 32 * \\n(%2), %%ymm\\n; .endr;" GENERAL "mov %0, %%\\r; .endr;"
		     "std; stc; 1: loop 1b; cld; adc $0, %0;"
		     VECTORS "vmovdqu %%ymm\\n, 32 * \\n(%3); .endr;" GENERAL "add %%\\r, %0; .endr"
		     : "+&r"(sum), "+&c"(turns) : "r"(before), "r"(after)
		     : "rax", "rdx", "rsi", "rdi", "r8", "r9", "r10", "r11", "memory");
	MUST(sum == 9 * seed + 1 && !memcmp(before, after, sizeof before));
}

static void talk(int socket, uint64_t count)
{
	struct decouple_sender *sender;
	uint64_t sent = 0;

	start(spoil, receive);
	sender = bound(exchange(socket, decouple_inbox()));
	/* Ticks would hide a lost interrupt, so the second half has none. */
	MUST(!decouple_tick_every(100000));
	while (sent < count) {
		struct decouple_message message = message_for(sent);
		int result = decouple_send(sender, &message);

		MUST(!result || result == -EAGAIN);
		sent += !result;
		if (result || sent % 16 == 0)
			hold_registers(sent, random() % 3000 + 1);
		MUST(sent != count / 2 || !decouple_tick_never());
		if (is_to_fork) {
			is_to_fork = false;
			if (!spawn())
				exit(0);
			reap();
		}
	}
	AWAIT(received == count);
	exit(0);
}

int main(int argc, char **argv)
{
	int ends[2], children[2], status, done[4] = {};

	MUST(argc == 3 && !socketpair(AF_UNIX, SOCK_STREAM, 0, ends));
	srandom(atoi(argv[2]));
	set_round(FOR_NOISE);
	signal(SIGUSR1, on_signal);
	signal(SIGUSR2, on_signal);
	for (int i = 0; i < 2; i++) {
		if ((children[i] = spawn()))
			continue;
		go_to(CORE + 2 * i, true);
		talk(ends[i], atol(argv[1]) / 2);
	}
	while (!waitpid(-1, &status, WNOHANG)) {
		int i = random() % 2, action = random() % 4;

		usleep(random() % 2000);
		if (action)
			done[action] += !kill(children[i], action == 1 ? SIGUSR2 : SIGUSR1);
		else if (!decouple_detach(children[i], 0))
			done[0] += !usleep(random() % 500) && decouple_attach(children[i], 0, CORE + 2 * i) >= 0;
	}
	set_round(COARSE);
	MUST(!status);
	reap();
	printf("%d moves, %d forks, %d other signals\n", done[0], done[1], done[2] + done[3]);
	MUST(done[0] && done[1]);
}
