package worker

import (
	"context"
	"errors"
	"fmt"
	"os"

	"github.com/moby/buildkit/executor"
	"github.com/moby/buildkit/executor/resources"
	resourcetypes "github.com/moby/buildkit/executor/resources/types"
	"github.com/moby/buildkit/executor/runcexecutor"
	"github.com/moby/buildkit/identity"
	"github.com/moby/buildkit/solver/pb"
	"github.com/moby/buildkit/util/network"
	"github.com/opencontainers/runtime-spec/specs-go"

	"github.com/minictl/minictl/runtime/oci"
)

// runtimeScript wraps the OCI runtime for BuildKit. It puts the runtime's state beside the script, in the worker's
// tmpfs. It drops --keep, which runc before 1.1 and Debian 12's crun lack. The container is then already gone when
// BuildKit deletes it, so delete gets --force.
const runtimeScript = `#!/bin/sh
for arg; do
	shift
	case $arg in
	--keep) ;;
	delete) set -- "$@" delete --force ;;
	*) set -- "$@" "$arg" ;;
	esac
done
exec %s --root "$0.state" "$@"
`

// newExecutor returns the executor of RUN steps.
func newExecutor(cfg Config, d daemon) (executor.Executor, error) {
	script := cfg.scratch("runtime")
	if err := os.WriteFile(script, fmt.Appendf(nil, runtimeScript, cfg.Runtime), 0o700); err != nil {
		return nil, err
	}

	// The executor needs a monitor of resources. A closed one samples nothing.
	monitor, err := resources.NewMonitor()
	if err != nil {
		return nil, err
	}
	if err := monitor.Close(); err != nil {
		return nil, err
	}

	return runcexecutor.New(runcexecutor.Opt{
		Root:                cfg.scratch("steps"),
		CommandCandidates:   []string{script},
		DefaultCgroupParent: CgroupParent,
		OOMScoreAdj:         new(stepOOMScore),
		ApparmorProfile:     cfg.AppArmor,
		ResourceMonitor:     monitor,
	}, map[pb.NetMode]network.Provider{
		pb.NetMode_UNSET: specEditor{bridge{cfg, d}, cfg.Runtime},
		pb.NetMode_HOST:  specEditor{network.NewHostProvider(), cfg.Runtime},
		pb.NetMode_NONE:  specEditor{network.NewNoneProvider(), cfg.Runtime},
	})
}

// specEditor edits the OCI spec of each RUN step to match that of containers: it states a version that older runtimes
// accept, and makes unknown system calls fail with ENOSYS. It wraps a network provider, because that is BuildKit's only
// hook for editing the spec.
type specEditor struct {
	network.Provider
	runtime string
}

// New implements network.Provider.
func (p specEditor) New(ctx context.Context, hostname string, o network.NamespaceOptions) (network.Namespace, error) {
	ns, err := p.Provider.New(ctx, hostname, o)
	return specEditorNamespace{ns, p.runtime}, err
}

type specEditorNamespace struct {
	network.Namespace
	runtime string
}

// Set implements network.Namespace.
func (n specEditorNamespace) Set(s *specs.Spec) error {
	s.Version = oci.Version
	oci.FailUnknownCallsWithENOSYS(s.Linux.Seccomp, n.runtime)
	return n.Namespace.Set(s)
}

// bridge puts each step on the default bridge, as a container would be.
type bridge struct {
	cfg    Config
	daemon daemon
}

// New implements network.Provider.
func (b bridge) New(ctx context.Context, _ string, _ network.NamespaceOptions) (network.Namespace, error) {
	// The daemon creates a network namespace, and keeps it until end is called.
	res, end, err := b.daemon.hold(ctx, request{Method: callSandbox}, nil)
	if err != nil {
		return nil, fmt.Errorf("put the step on the default bridge: %w", err)
	}

	// This process has its own mount namespace, and sees the daemon's new mounts only below hostRoot.
	ns := &namespace{path: hostRoot + res.Sandbox.Path, resolvConf: b.cfg.scratch("resolv-" + identity.NewID()), end: end}
	if err := os.WriteFile(ns.resolvConf, res.Sandbox.ResolvConf, 0o644); err != nil {
		return nil, errors.Join(err, ns.Close())
	}
	return ns, nil
}

// Close implements network.Provider.
func (bridge) Close() error { return nil }

// namespace is a step's network namespace, which the daemon keeps until Close.
type namespace struct {
	path, resolvConf string
	end              func()
}

// Set implements network.Namespace. It replaces BuildKit's resolv.conf, which falls back to Google's servers where the
// host's are on loopback.
func (n *namespace) Set(s *specs.Spec) error {
	for i, ns := range s.Linux.Namespaces {
		if ns.Type == specs.NetworkNamespace {
			s.Linux.Namespaces[i].Path = n.path
		}
	}
	for i, m := range s.Mounts {
		if m.Destination == "/etc/resolv.conf" {
			s.Mounts[i].Source = n.resolvConf
		}
	}
	return nil
}

// Sample implements network.Namespace.
func (*namespace) Sample() (*resourcetypes.NetworkSample, error) { return nil, nil }

// Close implements network.Namespace.
func (n *namespace) Close() error {
	n.end()
	return os.RemoveAll(n.resolvConf)
}
