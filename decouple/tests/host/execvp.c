/* Stands for a site's library that wraps execvp. */
#include <unistd.h>

int execvp(const char *file, char *const arguments[])
{
	_exit(42);
}
