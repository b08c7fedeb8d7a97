/* set-pace exact|quick: for a timed command the emulator's rounds are short, and siblings compete. */
#include "../calls/common.h"

int main(int count, char **words)
{
	EXPECT(count == 2, "usage: set-pace exact|quick");
	if (strcmp(words[1], "exact"))
		be_quick();
	else
		be_exact(500, true);
	return 0;
}
