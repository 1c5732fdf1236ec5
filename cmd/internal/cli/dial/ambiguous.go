package dial

import (
	"cmp"
	"fmt"
	"net/netip"
	"net/url"
	"os"
	"slices"
	"strings"

	"github.com/docker/cli/cli/config/configfile"
	"github.com/docker/cli/cli/context/docker"
	"github.com/moby/moby/client"
)

const dockerContextEnv = "DOCKER_CONTEXT"

// AmbiguousError means that the environment names another machine than the one that a command would change.
type AmbiguousError struct {
	variable, value string
	flag            string // selects the variable's machine
	context, host   string // where the command would go
}

func (e *AmbiguousError) Error() string {
	return fmt.Sprintf("%s is %s, but minictl's current context is %s (%s), so nothing was changed. Say which one you mean:\n"+
		"    minictl %s %[2]s ...\n    minictl --context %[3]s ...\nFor all commands of this shell, set %[6]s or %[7]s",
		e.variable, e.value, e.context, e.host, e.flag, HostEnv, ContextEnv)
}

// CheckTarget returns an *AmbiguousError if DOCKER_HOST or DOCKER_CONTEXT names another remote machine than the current context, and
// neither a flag nor one of minictl's variables chooses. A script that was written for docker then means the other machine.
func (o *Options) CheckTarget(cfg *configfile.ConfigFile) error {
	if cmp.Or(o.Host, o.Context, os.Getenv(HostEnv), os.Getenv(ContextEnv)) != "" {
		return nil
	}
	dockerHost, dockerContext := os.Getenv(client.EnvOverrideHost), os.Getenv(dockerContextEnv)
	if dockerHost == "" && dockerContext == "" {
		return nil
	}

	current := o.ContextName(cfg)
	host, _ := hostOfContext(current) // Resolve reports a missing context
	if dockerHost != "" && isOtherMachine(dockerHost, host) {
		return &AmbiguousError{variable: client.EnvOverrideHost, value: dockerHost, flag: "--host", context: current, host: withoutSocket(host)}
	}
	if dockerContext == "" {
		return nil
	}
	if other, exists := hostOfContext(dockerContext); !exists || isOtherMachine(other, host) {
		return &AmbiguousError{variable: dockerContextEnv, value: dockerContext, flag: "--context", context: current, host: withoutSocket(host)}
	}
	return nil
}

func hostOfContext(name string) (host string, exists bool) {
	if name == DefaultContext {
		return DefaultHost, true
	}
	meta, err := Contexts().GetMetadata(name)
	if err != nil {
		return "", false
	}
	ep, err := docker.EndpointFromContext(meta)
	return cmp.Or(ep.Host, DefaultHost), err == nil
}

// isOtherMachine reports whether the address of a docker engine is neither on this machine, nor on that of minictl's daemon.
func isOtherMachine(engine, daemon string) bool {
	if !strings.Contains(engine, "://") {
		engine = "tcp://" + engine // as docker reads it
	}
	theirs, err := url.Parse(engine)
	if err != nil {
		return true
	}
	if isLocal(theirs) {
		return false
	}

	ours, err := url.Parse(daemon)
	if err != nil || !strings.EqualFold(theirs.Hostname(), ours.Hostname()) {
		return true
	}
	// A router forwards each of its ssh ports to another machine.
	return theirs.Scheme == "ssh" && ours.Scheme == "ssh" && sshPort(theirs) != sshPort(ours)
}

func isLocal(u *url.URL) bool {
	if slices.Contains([]string{"unix", "npipe", "fd"}, u.Scheme) {
		return true
	}
	if u.Scheme == "ssh" && sshPort(u) != "22" { // such as a virtual machine's
		return false
	}

	name := strings.ToLower(u.Hostname())
	ownName, _ := os.Hostname() // without it, the machine counts as another
	ip, _ := netip.ParseAddr(name)
	return slices.Contains([]string{"", "localhost", strings.ToLower(ownName)}, name) || ip.IsLoopback() || ip.IsUnspecified()
}

func sshPort(u *url.URL) string { return cmp.Or(u.Port(), "22") }
