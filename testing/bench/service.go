package main

import (
	"context"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"strings"
	"time"

	"github.com/minictl/minictl/testing/bench/report"

	"golang.org/x/sync/errgroup"

	"github.com/minictl/minictl/netdriver/balance"
	"github.com/minictl/minictl/netdriver/sandbox"
)

// Targets for services.
const (
	ratioVIP     = 1.1 // a round trip, of one straight to the replica
	targetChange = 50  // ms on a host
)

const (
	serviceRepeats   = 15
	changedSandboxes = 100
	changedServices  = 50
)

// serviceAddress compares connecting to a service's virtual address with connecting directly to its remote replica.
func (b *bench) serviceAddress() error {
	if err := b.cluster(); err != nil {
		return err
	}

	through, err := b.betweenContainers(b.ours, b.ours.second, overlay)
	if err != nil {
		return err
	}

	// The direct client has no balancer table, like a container without services.
	direct := &path{what: "straight to the replica", to: through.to}
	if direct.from, err = b.clientIn(b.ours, "direct", overlay); err != nil {
		return err
	}

	replica, err := netip.ParseAddr(direct.to)
	if err != nil {
		return err
	}

	from, err := b.ours.run("inspect", "-f", "{{.NetworkSettings.SandboxKey}}", "client")
	if err != nil {
		return err
	}

	address := replica.As4()
	address[3] = 200 // unused
	vip := netip.AddrFrom4(address)
	balancer := balance.New()
	defer balancer.Close()

	if err := balancer.Set(context.Background(), b.h1.Path(strings.TrimSpace(from.out)), balance.Spec{Services: balance.Services{vip: {replica}}}); err != nil {
		return err
	}

	through.to, direct.targets = vip.String(), map[string]float64{"rr": ratioVIP}
	return b.compare("a service's address", []string{"rr", "conns"}, through, direct)
}

// serviceChange times a backend change of one service on a host with many services and sandboxes.
func (b *bench) serviceChange() (err error) {
	ctx := context.Background()
	dir, err := os.MkdirTemp("", "bench-services")
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, os.RemoveAll(dir)) }()
	balancer := balance.New()
	defer balancer.Close()

	spec := balance.Spec{Services: balance.Services{}}
	var replicas []netip.Addr
	for i := range 10 {
		replicas = append(replicas, netip.AddrFrom4([4]byte{10, 0, 1, byte(i)}))
	}

	for i := range changedServices {
		spec.Services[netip.AddrFrom4([4]byte{10, 0, 0, byte(i)})] = replicas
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

	var took report.Sample
	for i := range 1 + serviceRepeats {
		began := time.Now()
		spec.Services[netip.AddrFrom4([4]byte{10, 0, 0, 7})] = replicas[:8+i%2]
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

	b.table.Add(report.Figure{What: fmt.Sprintf("one service's replicas change, on a host with %d services and %d containers",
		changedServices, changedSandboxes),
		Values: took, Format: "%.0f ms", Target: targetChange})
	return nil
}
