/* Ends a test of libdecouple whose condition is false, with errno and the library's last message. */
#include <decouple.h>
#include <err.h>

#define MUST(condition) ((condition) ? (void)0 : err(1, "line %d: %s (%s)", __LINE__, #condition, decouple_error()))
