package cluster

import (
	"bytes"
	"context"
	"encoding/json"
	"net"
	"net/netip"
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/fence"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/feature/backup"
	"github.com/minictl/minictl/cluster/network/transport"
)

// backedUp is what a host's cluster backup holds after it was written down and read.
func backedUp(t *testing.T, h *host) Backup {
	t.Helper()
	b, err := h.Recovery.Backup(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var file bytes.Buffer
	if err := b.Write(&file); err != nil {
		t.Fatal(err)
	}
	if b, err = backup.Read(&file); err != nil {
		t.Fatal(err)
	}
	return b
}

// TestRestore loses the leader's disk and restores a backup on another machine at another address. The surviving member
// loses nothing until an operator has it rejoin.
func TestRestore(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a, b := pair(t)
		put(t, a, "network/known", `{"Name":"known"}`)
		put(t, a, "address/known/10.0.0.2", `{"node":"`+string(a.View.Self().ID)+`"}`)
		for i := range 30 { // more than one transaction holds
			put(t, a, "network/big"+strings.Repeat("x", i), strings.Repeat("y", 100_000))
		}
		backup := backedUp(t, a)
		put(t, a, "network/later", `{"Name":"later"}`)
		if err := a.LocalStore.Synced(t.Context()); err != nil {
			t.Fatal(err)
		}
		id, epoch, token := a.View.Self().ID, a.View.Epoch(), a.token(t)
		a.close(t)

		again := newHost(t, "elsewhere")
		put(t, again, "network/own", `{"Name":"own"}`)
		o := InitOptions{Advertise: again.addr, MTU: 1400}
		if err := again.Recovery.Restore(t.Context(), backup, o); !errdefs.IsFailedPrecondition(err) || !strings.Contains(err.Error(), "minictl network rm own") {
			t.Fatalf("networks of its own: %v", err)
		}

		if err := b.Recovery.Restore(t.Context(), backup, o); !errdefs.IsFailedPrecondition(err) || !strings.Contains(err.Error(), "minictl cluster leave") {
			t.Fatalf("a member: %v", err)
		}

		restored := newHost(t, "elsewhere")
		o.Advertise = restored.addr
		if err := restored.Recovery.Restore(t.Context(), backup, o); err != nil {
			t.Fatal(err)
		}

		if self := restored.View.Self(); self.ID != id || self.Name != "a" || self.Addr != restored.addr || self.MTU != 1400 {
			t.Errorf("restored as %+v", self)
		}
		if !strings.HasPrefix(restored.View.Epoch(), "2.") || restored.View.ID() != backup.Cluster || !restored.Partitions.RecoveryPending() {
			t.Errorf("epoch %s of %s, cautious %v", restored.View.Epoch(), restored.View.ID(), restored.Partitions.RecoveryPending())
		}
		if !has(t, restored, "network/known", true) || !has(t, restored, "address/known/10.0.0.2", true) || has(t, restored, "network/later", true) {
			t.Error("the Store is not that of the backup")
		}

		if got := restored.token(t); got == token {
			t.Error("the tokens of the backup are good still")
		}
		if keys := restored.local.State().Keys; len(keys) != 1 || slices.ContainsFunc(b.local.State().Keys, func(k []byte) bool { return bytes.Equal(k, keys[0]) }) {
			t.Error("the gossip key is that of before the backup")
		}
		if st := restored.View.Status(); !slices.Equal(st.Missing, []NodeID{b.View.Self().ID}) {
			t.Errorf("missing %v", st.Missing)
		}

		restored.close(t)
		restored.open(t)
		for _, h := range []*host{restored, b} {
			eventually(t, h.cfg.Name+" sees the other", func() bool {
				e := h.Peers.OtherEpochs()
				return len(e) == 1 && e[0].How == fence.Split
			})
		}

		if !has(t, b, "network/later", false) || b.View.Epoch() != epoch {
			t.Error("b follows a backup without being told")
		}
		if err := b.Recovery.Rejoin(t.Context(), ""); !errdefs.IsPermissionDenied(err) || !strings.Contains(err.Error(), "minictl cluster accept b") {
			t.Errorf("b may have been removed since the backup, and is let in: %v", err)
		}
		if err := restored.Recovery.Accept(t.Context(), "c"); !errdefs.IsNotFound(err) {
			t.Errorf("accept nobody: %v", err)
		}

		if err := restored.Recovery.Accept(t.Context(), "b"); err != nil {
			t.Fatal(err)
		}
		if err := b.Recovery.Rejoin(t.Context(), ""); err != nil {
			t.Fatal(err)
		}

		eventually(t, "b is back", func() bool {
			return b.View.Epoch() == restored.View.Epoch() && b.alive() == "a b" && restored.alive() == "a b"
		})
		put(t, b, "x", "1")
		pairs, err := b.Partitions.UnmergedNetworks(t.Context())
		if err != nil || len(pairs) != 1 || pairs[0].Key != "network/later" {
			t.Errorf("before: %v, %v", pairs, err)
		}

		newcomer := newHost(t, "c")
		newcomer.join(t, restored)
		if !has(t, newcomer, "network/known", false) {
			t.Error("a newcomer lacks what was restored")
		}
	})
}

// TestRestoreFails leaves a host alone that can be restored again, after an error and after a crash half way.
func TestRestoreFails(t *testing.T) {
	bubble(t, func(t *testing.T) {
		a := newHost(t, "a")
		if _, err := a.Recovery.Backup(t.Context()); !errdefs.IsFailedPrecondition(err) || !strings.Contains(err.Error(), "minictl cluster init") {
			t.Fatalf("back up a host alone: %v", err)
		}

		a.init(t)
		backup := backedUp(t, a)
		b := newHost(t, "b")
		if err := b.Recovery.Restore(t.Context(), backup, InitOptions{Advertise: a.addr}); !errdefs.IsUnavailable(err) {
			t.Fatalf("an address that is in use: %v", err)
		}
		if b.View.Clustered() || b.Peers.Session() != nil || b.View.Self().ID == a.View.Self().ID || b.View.Self().Name != "b" {
			t.Errorf("after a failure b is %+v", b.View.Self())
		}

		put(t, b, "x", "1")
		a.close(t)
		b.close(t)

		// All was written but the last: cluster.json still says that it is under way.
		if _, _, err := backup.SaveIdentity(b.cfg.Dir+"/identity", time.Now()); err != nil {
			t.Fatal(err)
		}
		if err := b.local.Dir().MarkReset(); err != nil {
			t.Fatal(err)
		}

		b.open(t)
		if b.View.Clustered() || b.View.Self().ID == a.View.Self().ID {
			t.Errorf("after a crash b is %+v", b.View.Self())
		}
		if err := b.Recovery.Restore(t.Context(), backup, InitOptions{Advertise: b.addr}); err != nil {
			t.Fatal(err)
		}
		put(t, b, "x", "1")
	})
}

// listenHook is a network that calls a function before it opens a port.
type listenHook struct {
	transport.Network
	beforeListen func()
}

func (n listenHook) Listen(ctx context.Context, addr netip.AddrPort) (net.Listener, net.PacketConn, error) {
	n.beforeListen()
	return n.Network.Listen(ctx, addr)
}

// TestUnfinishedRestoreIsNotSaved reads what a crash would leave on disk, after the MTU was announced in the middle of Restore.
func TestUnfinishedRestoreIsNotSaved(t *testing.T) {
	bubble(t, func(t *testing.T) {
		lost := newHost(t, "lost")
		lost.init(t)
		saved := backedUp(t, lost)
		lost.close(t)

		var restored *host
		// Dir.Load would act on the reset mark, so the file is read directly.
		readStateFile := func() (st statedir.State) {
			content, err := os.ReadFile(restored.local.Dir().StateFile())
			must(t, err)
			must(t, json.Unmarshal(content, &st))
			return st
		}

		// Restore opens the control port when it has the backup's identity, but an empty store.
		var during statedir.State
		announceMTU := func() {
			restored.Announcer.SetMTU(1400)
			during = readStateFile()
		}
		restored = newHost(t, "new", func(c *Config) { c.Network = listenHook{c.Network, announceMTU} })
		must(t, restored.Recovery.Restore(t.Context(), saved, InitOptions{Advertise: restored.addr}))

		if !during.Reset || during.Clustered {
			t.Errorf("during the restore, cluster.json has Reset=%t and Clustered=%t", during.Reset, during.Clustered)
		}
		if after := readStateFile(); after.Reset || !after.Clustered || after.Self.MTU != 1400 {
			t.Errorf("after the restore, cluster.json has Reset=%t, Clustered=%t and MTU %d", after.Reset, after.Clustered, after.Self.MTU)
		}
	})
}
