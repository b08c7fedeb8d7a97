/* The functions of channels.c for block.c. SPDX-License-Identifier: MIT OR Apache-2.0 */
#include <stdbool.h>
#include <stddef.h>

/* The other models can call malloc(), which a signal's handler must not. */
#define PER_THREAD __attribute__((tls_model("initial-exec"))) _Thread_local

#pragma GCC visibility push(hidden)

/* Both return the bytes that have gone through the channel, or 0 if the call is for Linux. */
size_t try_read(int fd, void *into, size_t room);
size_t try_write(int fd, const void *bytes, size_t length);
bool reads_by_channel(int fd);
void note_read_by_linux(int fd);

/* Ends the channels of these descriptors. */
void forget(unsigned first, unsigned last);

/* The thread's present system call has tried its channel already. */
extern PER_THREAD bool has_tried;

#pragma GCC visibility pop
