#!/bin/bash
# loads.sh short|whole: stress-ng and fio must succeed decoupled wherever they succeed undecoupled.
# shellcheck source=mk/emulator/guest/tap.sh
. ./tap.sh
announce=progress job=$PWD
stressors=(affinity clock clone epoll eventfd fault fork futex itimer kill mmap mmapfork mprotect mremap msync pipe poll pthread
	rlimit seal sem signal sigsegv sock switch timer vecmath vm yield)
[ "$1" = short ] || stressors+=(aio brk dup fallocate fcntl fifo flock fp-error get inotify lockf longjmp memfd mincore mlock
	mmapaddr mmapfixed nanosleep open pidfd prctl priv-instr ptrace remap rename sendfile shm sigfd sigfpe signest sigpending
	sigpipe sigq sigrt sigsuspend sigtrap splice tee timerfd udp vforkmany vm-rw vm-splice wait zombie)

# agrees FUNCTION ARGUMENTS: the function gets the word `plain` or `decoupled` first. The small guest Linux lacks some facilities.
agrees() {
	if ! "$1" plain "${@:2}" >undecoupled.log 2>&1; then
		ok "$* # SKIP it fails undecoupled, too"
		return
	fi
	check "$*" "$1" decoupled "${@:2}"
}

stress_ng() {
	rm -f workers
	[ "$1" = plain ] || local -x WORKERS=$job/workers
	LD_PRELOAD=$job/workers.so timeout -k 1 20 stress-ng "--$2" 1 --verify --timeout 5 --temp-path /var/tmp </dev/null &&
		{ [ "$1" = plain ] || [ -s workers ]; }
}

# fio_with plain|decoupled OPTIONS: a second thread writes 2 MiB, and reads them again.
fio_with() {
	local prefix=()
	[ "$1" = plain ] || prefix=(decouple -v -t all)
	"${prefix[@]}" fio --name=load --directory=/var/tmp --size=2M --bs=16k --rw=randwrite --verify=crc32c --unlink=1 \
		--thread "${@:2}" >said 2>&1 </dev/null
	status=$?
	cat said
	[ $status = 0 ] && { [ "$1" = plain ] || [ "$(grep -c '^decouple: .*core' said)" -ge 2 ]; }
}

for name in "${stressors[@]}"; do agrees stress_ng "$name"; done
for engine in psync mmap posixaio splice; do agrees fio_with --ioengine=$engine; done
agrees fio_with --ioengine=libaio --direct=1 --iodepth=4
plan
