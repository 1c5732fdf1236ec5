package main

import (
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"github.com/minictl/minictl/testing/proof/history"
)

// census returns replicas that ran at the same instant. One pass could see both a replica and its successor, so it
// keeps those that two passes see.
func census(hosts []*host) []history.Replica {
	first, second := scan(hosts), scan(hosts)
	return slices.DeleteFunc(first, func(r history.Replica) bool { return !slices.Contains(second, r) })
}

// scan finds replicas in the hosts' /proc.
func scan(hosts []*host) (out []history.Replica) {
	for _, h := range hosts {
		for _, dir := range processes(h) {
			r, ok := replicaOf(dir)
			r.Host = h.Name()
			if ok && !slices.Contains(out, r) {
				out = append(out, r)
			}
		}
	}
	return out
}

// processes returns the directories of a host's processes, or none while it is down or boots.
func processes(h *host) []string {
	proc := h.Path("/proc")

	// Until the host has mounted its own, that is the whole machine's, in which this program finds itself.
	if _, err := os.Readlink(proc + "/self"); err == nil {
		return nil
	}

	dirs, _ := filepath.Glob(proc + "/[0-9]*")
	return dirs
}

// replicaOf returns the replica whose first process has the given directory. The others end when that one does.
func replicaOf(dir string) (r history.Replica, ok bool) {
	environ, _ := os.ReadFile(dir + "/environ") // empty if it has ended
	for variable := range strings.SplitSeq(string(environ), "\x00") {
		switch name, value, _ := strings.Cut(variable, "="); name {
		case "PROOF_SERVICE":
			r.Service = value
		case "VERSION":
			r.Version, _ = strconv.Atoi(value)
		}
	}
	if r.Service == "" {
		return r, false
	}

	status, _ := os.ReadFile(dir + "/status")
	r.Namespace, _ = os.Readlink(dir + "/ns/pid")
	return r, r.Namespace != "" && strings.Contains(string(status), "\t1\nNSpgid:")
}
