/* xpmem BYTES...: the nanoseconds in which a process reads so many bytes of its child, by XPMEM and by Linux's call. */
#include "common.h"
#include <linux/xpmem.h>
#include <sys/ioctl.h>
#include <sys/uio.h>

enum { MOST = 4 << 20 };

#define TIME(way, work) do { \
	long begin; \
	memset(to, 0, bytes); \
	begin = __rdtsc(); \
	work; \
	begin = __rdtsc() - begin; \
	EXPECT(to[0] == 1 && to[bytes - 1] == 1, way " has read other bytes"); \
	printf("%ld " way " %ld\n", bytes, begin); \
} while (0)

static char *attach(int device, long permit, long bytes)
{
	struct xpmem_attach request = { .permit = permit, .size = (bytes + 4095) & -4096 };

	EXPECT(!ioctl(device, XPMEM_ATTACH, &request), "XPMEM_ATTACH: %m");
	return (char *)request.address;
}

/* Fills the memory, and sends the number of its segment. */
static void offer(char *memory, int pipe)
{
	struct xpmem_make make = { (long)memory, MOST, XPMEM_BY_MODE, 0600 };

	memset(memory, 1, MOST);
	EXPECT(!ioctl(open("/dev/xpmem", O_RDWR), XPMEM_MAKE, &make) && write(pipe, &make.segment, 8) == 8, "XPMEM_MAKE: %m");
	pause();
}

int main(int count, char **words)
{
	char *from = mmap(NULL, 2 * MOST, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0), *to = from + MOST, *window;
	struct xpmem_get get = { .flags = XPMEM_READ, .permit_type = XPMEM_BY_MODE };
	int ends[2], device, child;

	EXPECT(!pipe(ends) && (child = fork()) >= 0, "cannot start a child: %m");
	if (!child)
		offer(from, ends[1]);
	close(ends[1]);
	device = open("/dev/xpmem", O_RDWR);
	EXPECT(read(ends[0], &get.segment, 8) == 8 && !ioctl(device, XPMEM_GET, &get), "XPMEM_GET: %m");
	be_exact(300, false);
	for (int word = 1; word < count; word++) {
		long bytes = atol(words[word]);

		EXPECT(bytes > 0 && bytes <= MOST, "at most %d bytes", MOST);
		TIME("process_vm_readv", process_vm_readv(child, &(struct iovec){ to, bytes }, 1, &(struct iovec){ from, bytes }, 1, 0));
		TIME("XPMEM, with the attachment", memcpy(to, window = attach(device, get.permit, bytes), bytes));
		TIME("XPMEM, again", memcpy(to, window, bytes));
	}
	be_quick();
	kill(child, SIGKILL);
}
