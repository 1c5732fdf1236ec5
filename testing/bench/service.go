package main

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/netdriver/balance"
	"github.com/minictl/minictl/netdriver/sandbox"
)

// Targets for services.
const (
	targetVIP    = 3  // extra round-trip time in µs, over a direct connection
	targetChange = 50 // ms on a host
)

const (
	serviceRepeats   = 15
	changedSandboxes = 100
	changedServices  = 50
)

// serviceAddress compares connecting to a service's virtual address with connecting directly to its remote replica.
func (b *bench) serviceAddress() error {
	e, err := b.ours()
	if err != nil {
		return err
	}

	self, err := os.Executable()
	if err != nil {
		return err
	}

	second, err := b.second(&e)
	if err == nil {
		err = serveProbe(second, self, "svc-far", overlay)
	}
	if err == nil {
		err = serveProbe(e.client, self, "svc-from", overlay)
	}
	if err == nil {
		err = serveProbe(e.client, self, "svc-straight", overlay)
	}
	if err != nil {
		return err
	}

	far, err := second.run("inspect", "-f", "{{range .NetworkSettings.Networks}}{{.IPAddress}}{{end}}", "svc-far")
	if err != nil {
		return err
	}

	replica, err := netip.ParseAddr(strings.TrimSpace(far.out))
	if err != nil {
		return err
	}

	from, err := e.run("inspect", "-f", "{{.NetworkSettings.SandboxKey}}", "svc-from")
	if err != nil {
		return err
	}

	address := replica.As4()
	address[3] = 200 // unused
	vip := netip.AddrFrom4(address)
	balancer := balance.New(slog.New(slog.DiscardHandler))
	defer balancer.Close()

	if err := balancer.Set(context.Background(), b.h1.Path(strings.TrimSpace(from.out)), balance.Spec{vip: {replica}}); err != nil {
		return err
	}

	for _, m := range []struct {
		kind, what, format string
		more               bool
	}{
		{"rr", "a byte there and back, both ends on one processor", "%.1f µs", false},
		{"conns", "new connections, both ends on one processor", "%.0f /s", true},
	} {
		// The direct client has no balancer table, like a container without services.
		straight := &path{what: "straight to the replica", target: replica.String(), client: e.inside("svc-straight")}
		through := &path{what: "through a service's address", target: vip.String(), client: e.inside("svc-from")}
		for range serviceRepeats {
			if err := errors.Join(straight.measure(m.kind), through.measure(m.kind)); err != nil {
				return err
			}
		}
		b.table.add(straight.figure(m.kind, m.what, m.format))
		f := through.figure(m.kind, m.what, m.format)
		if f.more = m.more; !m.more {
			f.target = straight.values[m.kind].median() + targetVIP
		}
		b.table.add(f)
	}

	if _, err = second.run("rm", "-f", "svc-far"); err == nil {
		_, err = e.run("rm", "-f", "svc-from", "svc-straight")
	}
	return err
}

// serviceChange times a backend change of one service on a host with many services and sandboxes.
func (b *bench) serviceChange() (err error) {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "bench-services")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	balancer := balance.New(slog.New(slog.DiscardHandler))
	defer balancer.Close()

	spec := balance.Spec{}
	var replicas []netip.Addr
	for i := range 10 {
		replicas = append(replicas, netip.AddrFrom4([4]byte{10, 0, 1, byte(i)}))
	}

	for i := range changedServices {
		spec[netip.AddrFrom4([4]byte{10, 0, 0, byte(i)})] = replicas
	}

	var paths []string
	defer func() {
		for _, p := range paths {
			err = errors.Join(err, sandbox.Remove(p))
		}
	}()

	for i := range changedSandboxes {
		p := filepath.Join(dir, fmt.Sprint("c", i))
		if _, err := sandbox.Create(ctx, p); err != nil {
			return err
		}
		paths = append(paths, p)
	}

	var took sample
	for i := range 1 + serviceRepeats {
		began := time.Now()
		spec[netip.AddrFrom4([4]byte{10, 0, 0, 7})] = replicas[:8+i%2]
		var g errgroup.Group
		g.SetLimit(8)
		for _, p := range paths {
			g.Go(func() error { return balancer.Set(ctx, p, spec) })
		}
		if err := g.Wait(); err != nil {
			return err
		}
		if i > 0 { // the first one makes the tables
			took = append(took, ms(time.Since(began)))
		}
	}

	b.table.add(figure{what: fmt.Sprintf("one service's replicas change, on a host with %d services and %d containers", changedServices, changedSandboxes),
		values: took, format: "%.0f ms", target: targetChange})
	return nil
}
