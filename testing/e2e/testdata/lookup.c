// lookup NAME asks the C library for a name twenty times a second, and prints a line for each answer.
#include <netdb.h>
#include <stdio.h>
#include <unistd.h>

int main(int argc, char **argv) {
	if (argc != 2)
		return 2;

	for (;;) {
		struct addrinfo *found;
		int failure = getaddrinfo(argv[1], NULL, NULL, &found);
		if (!failure)
			freeaddrinfo(found);

		puts(failure ? gai_strerror(failure) : "found");
		fflush(stdout);
		usleep(50000);
	}
}
