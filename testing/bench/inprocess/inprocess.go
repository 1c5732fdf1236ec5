// Package inprocess measures package cluster without containers. The members run in this process and use TLS over loopback.
package inprocess

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/netip"
	"os"
	"path/filepath"
	"runtime"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/minictl/minictl/testing/bench/report"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster"
	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/runtime/wait"
)

// Targets for the in-process measurements.
const (
	targetPublishMs = 20
	targetAddresses = 200
	targetRecordsMB = 64
	targetIdle      = 2.0 // per cent of a processor
)

const (
	memberCount    = 5
	mostMembers    = 50
	publishes      = 200
	addressesTaken = 400
	manyRecords    = 10_000
	idleMembers    = 10 * time.Second
	waitLimit      = 2 * time.Minute
	joinLimit      = 5 * time.Second // of each
	benchNetwork   = "b3c4e1f0b3c4e1f0b3c4e1f0b3c4e1f0b3c4e1f0b3c4e1f0b3c4e1f0b3c4e1f0"
)

// Measure passes each figure to add.
func Measure(add func(report.Figure)) error {
	m := &inProcess{add: add}
	return errors.Join(
		m.with(memberCount, m.publish, func() error { return m.addresses(1) }, func() error { return m.addresses(memberCount) }, m.records),
		m.with(mostMembers, m.records))
}

// with runs steps on a fresh cluster of n members.
func (m *inProcess) with(n int, steps ...func() error) (err error) {
	defer func() { err = errors.Join(err, m.close()) }()
	if err := m.open(n); err != nil {
		return err
	}
	for _, step := range steps {
		if err := step(); err != nil {
			return err
		}
	}
	return nil
}

// inProcess is a cluster within this process.
type inProcess struct {
	add func(report.Figure)
	dir string
	all []*cluster.Cluster
}

func (m *inProcess) close() (err error) {
	for _, c := range m.all {
		err = errors.Join(err, c.Close())
	}
	m.all = nil
	return errors.Join(err, os.RemoveAll(m.dir))
}

// open founds a cluster and lets the others join it, each at an address of its own.
func (m *inProcess) open(n int) (err error) {
	if m.dir, err = os.MkdirTemp("", "minictl-bench-"); err != nil {
		return err
	}

	ctx, cancel := context.WithTimeout(context.Background(), waitLimit+time.Duration(n)*joinLimit)
	defer cancel()

	token := ""
	for i := range n {
		c, err := cluster.Open(ctx, cluster.Config{Dir: filepath.Join(m.dir, fmt.Sprint(i)), Name: fmt.Sprintf("bench%d", i), Version: "bench"})
		if err != nil {
			return err
		}

		c.Start(cluster.Handlers{})
		m.all = append(m.all, c)
		// The pid in the address separates concurrent runs on one machine.
		pid := os.Getpid()
		o := cluster.InitOptions{MTU: 1500, Advertise: netip.AddrPortFrom(netip.AddrFrom4([4]byte{127, byte(100 + pid>>16), byte(pid >> 8), byte(pid)}), uint16(20000+i))}
		if i == 0 {
			if err := c.Membership.Init(ctx, o); err != nil {
				return err
			}
			if token, _, err = c.Trust.Token(ctx, cluster.Manager, false); err != nil {
				return err
			}
			continue
		}

		first := m.all[0].View.Self().Addr.String()
		if err := c.Membership.Join(ctx, cluster.JoinOptions{Token: token, Remote: first, InitOptions: o}); err != nil {
			return err
		}
	}

	return m.await("all others", func(c *cluster.Cluster) bool {
		return len(slices.DeleteFunc(c.View.Members(), func(x cluster.Member) bool { return !x.Alive() })) == n
	})
}

// await waits until each member knows what has asks for.
func (m *inProcess) await(what string, has func(*cluster.Cluster) bool) error {
	ctx, cancel := context.WithTimeout(context.Background(), waitLimit)
	defer cancel()

	for _, c := range m.all {
		for !has(c) {
			if !wait.Sleep(ctx, 10*time.Millisecond) {
				return fmt.Errorf("%s does not know %s", c.View.Self().Name, what)
			}
		}
	}
	return nil
}

func benchRecord(owner, i int) cluster.Record {
	name := fmt.Sprintf("container-%d-%d", owner, i)
	return cluster.Record{
		ID: fmt.Sprintf("%064x", owner<<20+i), Network: benchNetwork, Container: fmt.Sprintf("%064x", owner<<20+i), Name: name,
		Names: []string{name, fmt.Sprintf("%012x", owner<<20+i)}, Address: netip.AddrFrom4([4]byte{10, byte(owner), byte(i >> 8), byte(i)}), PrefixLen: 8,
		MAC: fmt.Sprintf("02:42:0a:%02x:%02x:%02x", owner, i>>8&255, i&255),
	}
}

// publish times what run waits for: that every other host has taken a new endpoint's record and has acknowledged it.
func (m *inProcess) publish() error {
	var took report.Sample
	for i := range publishes {
		owner := i % len(m.all)
		began := time.Now()
		missing, err := m.all[owner].Endpoints.Publish(context.Background(), []cluster.Record{benchRecord(owner, i)}, nil)
		took = append(took, time.Since(began).Seconds()*1000)
		if err != nil || len(missing) > 0 {
			return fmt.Errorf("publish: %v, %w", missing, err)
		}
	}

	o := took.Sorted()
	what := fmt.Sprintf("what `run` waits for, a record acknowledged by all of %d members (in one process)", len(m.all))
	m.add(report.Figure{What: what, Values: took, Format: "%.1f ms"})
	m.add(report.Figure{What: "… the 99th of 100", Values: report.Sample{o[len(o)*99/100]}, Format: "%.1f ms", Target: targetPublishMs})
	return nil
}

// addresses lets members take addresses at the same time, the lowest free one each time, as their engines do.
func (m *inProcess) addresses(hosts int) error {
	prefix := fmt.Sprintf("address/by%d/", hosts)
	errs := make([]error, hosts)
	var all sync.WaitGroup
	began := time.Now()

	for i := range hosts {
		all.Go(func() {
			for range addressesTaken / hosts {
				if errs[i] = takeLowest(m.all[i].LocalStore.Store(), prefix); errs[i] != nil {
					return
				}
			}
		})
	}
	all.Wait()
	took := time.Since(began).Seconds()
	if err := errors.Join(errs...); err != nil {
		return err
	}

	pairs, _, err := m.all[0].LocalStore.Store().Range(context.Background(), prefix, true)
	if want := addressesTaken / hosts * hosts; err != nil || len(pairs) != want {
		return fmt.Errorf("%d addresses of %d: %w", len(pairs), want, err)
	}

	m.add(report.Figure{What: fmt.Sprintf("addresses per second, taken in order by %d of %d members (in one process)", hosts, len(m.all)),
		Values: report.Sample{addressesTaken / took}, Format: "%.0f", Target: targetAddresses, More: true})
	return nil
}

// takeLowest claims the first key that does not exist, moving to the next on a conflict.
func takeLowest(s store.Store, prefix string) error {
	value, err := json.Marshal(map[string]string{"node": strings.Repeat("n", 25), "container": strings.Repeat("c", 64)})
	if err != nil {
		return err
	}

	pairs, _, err := s.Range(context.Background(), prefix, true)
	if err != nil {
		return err
	}

	for i := len(pairs); ; i++ { // nothing is freed here, so the count is the lowest
		key := fmt.Sprintf("%s%05d", prefix, i)
		_, err = s.Txn(context.Background(), store.Txn{If: []store.Cond{{Key: key}}, Then: []store.Op{{Key: key, Value: value}}})
		if !errdefs.IsConflict(err) {
			return err
		}
	}
}

// records measures the memory and idle CPU time of members that hold manyRecords endpoints.
func (m *inProcess) records() error {
	before := heap()
	for owner, c := range m.all {
		var list []cluster.Record
		for i := range manyRecords / len(m.all) {
			list = append(list, benchRecord(owner, i))
		}
		// A member that is too busy to acknowledge in time has them a moment later.
		if _, err := c.Endpoints.Publish(context.Background(), list, nil); err != nil {
			return fmt.Errorf("publish %d records: %w", len(list), err)
		}
	}

	held := len(m.all) * (manyRecords / len(m.all))
	if err := m.await("all records", func(c *cluster.Cluster) bool { return len(c.Endpoints.Records(benchNetwork)) >= held }); err != nil {
		return err
	}

	mb := float64(heap()-before) / 1e6 / float64(len(m.all))
	m.add(report.Figure{
		What:   fmt.Sprintf("memory of %d endpoint records in each of %d members (in one process)", manyRecords, len(m.all)),
		Values: report.Sample{mb},
		Format: "%.1f MB",
		Target: targetRecordsMB,
	})
	used, err := ownCPU()
	if err != nil {
		return err
	}

	time.Sleep(idleMembers)
	now, err := ownCPU()
	if err != nil {
		return err
	}

	idle := 100 * (now - used).Seconds() / idleMembers.Seconds() / float64(len(m.all))
	m.add(report.Figure{
		What:   "… processor of such a member while nothing happens",
		Values: report.Sample{idle},
		Format: "%.2f %%",
		Target: targetIdle,
	})
	return nil
}

// heap returns the size of the live heap.
func heap() uint64 {
	runtime.GC()
	runtime.GC()
	var s runtime.MemStats
	runtime.ReadMemStats(&s)
	return s.HeapAlloc
}

// ownCPU returns this process's CPU time.
func ownCPU() (time.Duration, error) {
	var u syscall.Rusage
	err := syscall.Getrusage(syscall.RUSAGE_SELF, &u)
	return time.Duration(u.Utime.Nano() + u.Stime.Nano()), err
}
