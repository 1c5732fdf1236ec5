package clocks

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/network/rpc"
	"github.com/minictl/minictl/runtime/wait"
)

const day = 24 * time.Hour

func describe(faults []Fault) string {
	var out []string
	for _, f := range faults {
		out = append(out, fmt.Sprint(f.Kind, " ", f.Hosts, " ", f.Ahead.Round(time.Hour), " ", f.Others))
	}
	return strings.Join(out, "; ")
}

func TestCompare(t *testing.T) {
	now := time.Date(2030, 1, 1, 0, 0, 0, 0, time.UTC)
	sure := func(name string, ahead time.Duration) host { return host{name, reading{Time: now.Add(ahead)}} }
	unsure := func(name string, ahead time.Duration) host { return host{name, reading{now.Add(ahead), true}} }

	for want, hosts := range map[string][]host{
		"":                        {sure("a", 0), sure("b", 25*time.Second), sure("c", -25*time.Second)},
		"apart [c] 1h0m0s [a b]":  {sure("a", 0), sure("b", time.Second), sure("c", time.Hour)},
		"disputed [b] 1h0m0s [a]": {sure("a", 0), sure("b", time.Hour)},
		"apart [a b] -1h0m0s [c]": {unsure("a", -time.Hour), unsure("b", -time.Hour), sure("c", 0)},
		"unset [a b] 0s []":       {unsure("a", -20000*day), unsure("b", -9000*day), sure("c", 0)},
		"apart [a] -1h0m0s [b c]; apart [d] 2h0m0s [b c]": {sure("a", -time.Hour), sure("b", 0), sure("c", 0), sure("d", 2*time.Hour)},
	} {
		if got := describe(compare(hosts, now.Add(-1000*day))); got != want {
			t.Errorf("%q, want %q", got, want)
		}
	}
}

// machine is a host on its own.
type machine struct {
	*Watch
	ahead  atomic.Int64
	synced atomic.Bool
	stop   func()
}

func (*machine) Send(context.Context, node.ID, rpc.Request) (io.ReadCloser, error) {
	return nil, io.EOF
}
func (*machine) Self() node.Node                { return node.Node{Name: "a"} }
func (*machine) Node(node.ID) (node.Node, bool) { return node.Node{}, false }
func (*machine) Live() []node.Node              { return nil }

// TestAlone: a host notices a wrong time with nobody to compare with, and does not take the correction for another fault.
func TestAlone(t *testing.T) {
	file := filepath.Join(t.TempDir(), "clock")
	synctest.Test(t, func(t *testing.T) {
		m, earliest := &machine{stop: func() {}}, time.Now().Add(-100*day)
		set := func(ahead time.Duration) { m.ahead.Store(int64(ahead)) }
		boot := func(off, ahead time.Duration) {
			m.stop()
			wait.Sleep(t.Context(), off)
			set(ahead)

			now := func() time.Time { return time.Now().Add(time.Duration(m.ahead.Load())) }
			m.Watch = New(Config{Host: m, Now: now, Earliest: earliest, Synced: m.synced.Load, File: file, Log: slog.New(slog.DiscardHandler)})
			ctx, cancel := context.WithCancel(t.Context())
			m.stop = func() { cancel(); synctest.Wait() }
			go m.Run(ctx)
		}

		for _, step := range []struct {
			what string
			do   func()
			want string
		}{
			{"a first boot in 1972", func() { boot(0, -10000*day) }, "unset [a] 0s []"},
			{"its correction", func() { set(0) }, ""},
			{"a step ahead", func() { set(1000 * day) }, "stepped [a] 24000h0m0s []"},
			{"a reboot with that time", func() { boot(0, 1000*day) }, "stepped [a] 24000h0m0s []"},
			{"its correction", func() { set(0) }, ""},
			{"a week off", func() { boot(7*day, 0) }, ""},
			{"a week off, and a boot in 1972", func() { boot(7*day, -10000*day) }, "unset [a] 0s []"},
			{"its correction", func() { set(0) }, ""},
			{"a boot three days behind", func() { boot(0, -3*day) }, "stepped [a] -72h0m0s []"},
			{"a time service confirms that", func() { m.synced.Store(true) }, ""},
			{"a step by hand", func() { m.synced.Store(false); set(0) }, "stepped [a] 72h0m0s []"},
			{"a day later", func() { wait.Sleep(t.Context(), day) }, ""},
			{"a damaged file", func() { m.stop(); _ = os.WriteFile(file, []byte("20"), 0o600); boot(0, 50*day) }, ""},
		} {
			step.do()
			wait.Sleep(t.Context(), 2500*time.Millisecond)
			if got := describe(m.Faults()); got != step.want {
				t.Fatalf("%s: %q, want %q", step.what, got, step.want)
			}
		}
		m.stop()
	})
}
