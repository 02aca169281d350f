package worker

// seccomp.go leaves a worker only the system calls with which Go computes, and reads and writes open pipes.

import (
	"os"
	"runtime"

	seccomp "github.com/elastic/go-seccomp-bpf"
	"golang.org/x/sys/unix"
)

// allowedCalls are those of Go's runtime, and of the C library's threads in a build with cgo.
var allowedCalls = []string{
	"read", "write", "epoll_pwait", "epoll_pwait2",
	"mmap", "mprotect", "munmap", "madvise", "brk",
	"clone", "futex", "set_robust_list", "rseq", "sched_yield", "sched_getaffinity", "getpid", "gettid",
	"tgkill", "rt_sigaction", "rt_sigprocmask", "rt_sigreturn", "sigaltstack", "restart_syscall",
	"clock_gettime", "nanosleep", "clock_nanosleep",
	"getrusage", "getrlimit", "setrlimit", "prlimit64", "exit", "exit_group",
}

// forbidSystemCalls makes all other calls of all threads fail with EPERM, for good.
func forbidSystemCalls() error {
	runtime.LockOSThread() // the library sets no_new_privs for one thread, which must then load the filter
	defer runtime.UnlockOSThread()
	// Each restriction is a filter of its own. In a shared one, the library would compare the argument that has failed
	// one condition with the number of the next call.
	for call, forbidden := range map[string]seccomp.Condition{
		"mmap":      {Argument: 2, Operation: seccomp.BitsSet, Value: unix.PROT_EXEC},
		"mprotect":  {Argument: 2, Operation: seccomp.BitsSet, Value: unix.PROT_EXEC},
		"clone":     {Argument: 0, Operation: seccomp.BitsNotSet, Value: unix.CLONE_THREAD},
		"tgkill":    {Argument: 0, Operation: seccomp.NotEqual, Value: uint64(os.Getpid())},
		"prlimit64": {Argument: 0, Operation: seccomp.NotEqual, Value: 0}, // of another process
	} {
		calls := []seccomp.NameWithConditions{{Name: call, Conditions: seccomp.ArgumentConditions{forbidden}}}
		restriction := seccomp.SyscallGroup{NamesWithCondtions: calls, Action: seccomp.ActionErrno}
		if err := loadFilter(seccomp.ActionAllow, restriction); err != nil {
			return err
		}
	}
	return loadFilter(seccomp.ActionErrno,
		seccomp.SyscallGroup{Names: allowedCalls, Action: seccomp.ActionAllow},
		// No filter can read the flags of clone3. After this error, the C library uses clone.
		seccomp.SyscallGroup{Names: []string{"clone3"}, Action: seccomp.ActionErrno | seccomp.Action(unix.ENOSYS)},
	)
}

func loadFilter(otherwise seccomp.Action, groups ...seccomp.SyscallGroup) error {
	policy := seccomp.Policy{DefaultAction: otherwise, Syscalls: groups}
	return seccomp.LoadFilter(seccomp.Filter{NoNewPrivs: true, Flag: seccomp.FilterFlagTSync, Policy: policy})
}
