package oci

import (
	"slices"

	"github.com/opencontainers/runtime-spec/specs-go"
)

// Linux's error numbers on x86 and ARM.
const (
	eperm  uint = 1
	enosys uint = 38
)

// FailUnknownCallsWithENOSYS makes docker's default seccomp profile answer a system call that is newer than the profile
// with ENOSYS instead of EPERM. Only on ENOSYS does a C library fall back to the older call, so future images depend on
// it. runc does this by itself, and crun does not. The profile allows exactly the same calls as before.
//
// A refused address family of socket(2), or a refused personality(2), also gets ENOSYS: rules cannot express "all other values".
func FailUnknownCallsWithENOSYS(p *specs.LinuxSeccomp, runtime string) {
	if p == nil || runtime != "crun" {
		return
	}

	// ENOSYS becomes the default, so the calls that are refused on purpose need rules of their own to keep EPERM.
	refused := restrictedCalls()
	var refusedClones []specs.LinuxSyscall
	for _, rule := range p.Syscalls {
		refused = slices.DeleteFunc(refused, func(name string) bool { return slices.Contains(rule.Names, name) })
		// Without CAP_SYS_ADMIN, the profile allows clone only if it has none of the flags that create namespaces.
		if slices.Contains(rule.Names, "clone") && len(rule.Args) == 1 {
			refusedClones = refuseEachFlag("clone", rule.Args[0])
		}
	}

	p.DefaultErrnoRet = new(enosys)
	p.Syscalls = append(p.Syscalls, refusal(refused...))
	p.Syscalls = append(p.Syscalls, refusedClones...)
}

// refuseEachFlag returns the complement of a rule that allows a call only without any flag of a mask.
func refuseEachFlag(name string, mask specs.LinuxSeccompArg) (rules []specs.LinuxSyscall) {
	for flag := uint64(1); flag != 0; flag <<= 1 {
		if mask.Value&flag != 0 {
			rule := refusal(name)
			rule.Args = []specs.LinuxSeccompArg{{Index: mask.Index, Op: specs.OpMaskedEqual, Value: flag, ValueTwo: flag}}
			rules = append(rules, rule)
		}
	}
	return rules
}

func refusal(names ...string) specs.LinuxSyscall {
	return specs.LinuxSyscall{Names: names, Action: specs.ActErrno, ErrnoRet: new(eperm)}
}

// restrictedCalls returns the system calls that the default profile refuses on purpose, always or without some capability.
// A call that this list lacks is refused all the same, with ENOSYS.
func restrictedCalls() []string {
	return []string{
		"acct", "add_key", "bpf", "chroot", "clock_settime", "clock_settime64", "delete_module", "fanotify_init", "finit_module",
		"fsconfig", "fsmount", "fsopen", "fspick", "get_mempolicy", "init_module", "io_uring_enter", "io_uring_register",
		"io_uring_setup", "ioperm", "iopl", "kcmp", "kexec_file_load", "kexec_load", "keyctl", "lookup_dcookie", "lsm_get_self_attr",
		"lsm_list_modules", "lsm_set_self_attr", "mbind", "migrate_pages", "mount", "mount_setattr", "move_mount", "move_pages",
		"open_by_handle_at", "open_tree", "perf_event_open", "pidfd_getfd", "pivot_root", "process_madvise", "quotactl", "quotactl_fd",
		"reboot", "request_key", "set_mempolicy", "set_mempolicy_home_node", "setdomainname", "sethostname", "setns", "settimeofday",
		"stime", "swapoff", "swapon", "syslog", "umount", "umount2", "unshare", "userfaultfd", "vhangup",
	}
}
