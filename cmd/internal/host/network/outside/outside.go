// Package outside keeps this host's containers from connecting to other machines, for as long as the cluster's store has
// object.KeyOutsideBlock. The rehearsal of a restore sets that key, because its services run with the real secrets.
//
// The firewall refuses the connections. It sees only the packets that this host routes, so no container may join a network
// whose packets take another way. The resolver still forwards queries: they change nothing, and programs such as nginx do not
// start unless their upstreams' names resolve.
package outside

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"log/slog"
	"os"
	"sync"

	"github.com/minictl/minictl/cluster/store"
	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

// Firewall is the host's firewall.
type Firewall interface {
	SetOutsideBlocked(ctx context.Context, blocked bool) error
}

// Config holds the dependencies of a [Block].
type Config struct {
	Log      *slog.Logger
	Store    store.Store
	Firewall Firewall
	// MarkerFile exists while the outside is blocked. It answers for the store when a daemon starts and cannot read that.
	MarkerFile string
}

// Block applies object.KeyOutsideBlock to this host.
type Block struct {
	cfg Config

	mu        sync.Mutex
	isInForce bool // the firewall has the rules
	isMarked  bool // MarkerFile exists
}

// New returns the Block of a host.
func New(cfg Config) *Block {
	_, err := os.Stat(cfg.MarkerFile)
	return &Block{cfg: cfg, isMarked: err == nil}
}

// Apply brings the firewall up to date with this host's copy of the store, and reports whether the outside is blocked.
func (b *Block) Apply(ctx context.Context) (blocked bool, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()

	blocked, err = object.IsOutsideBlocked(ctx, b.cfg.Store)
	if err != nil {
		blocked = b.isMarked
	}

	if blocked != b.isInForce {
		if err := b.cfg.Firewall.SetOutsideBlocked(ctx, blocked); err != nil {
			return blocked, err
		}
		b.isInForce = blocked
	}
	if blocked != b.isMarked {
		if err := b.mark(blocked); err != nil {
			return blocked, fmt.Errorf("record whether the outside is blocked: %w", err)
		}
		b.isMarked = blocked
	}
	return blocked, nil
}

func (b *Block) mark(blocked bool) error {
	if blocked {
		return os.WriteFile(b.cfg.MarkerFile, nil, 0o600)
	}
	if err := os.Remove(b.cfg.MarkerFile); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// Admit must be called before a container joins a network. If the outside is blocked, Admit returns only once the firewall has
// the rules, and refuses a network that bypasses them. Follow alone could be later than the container's first packet.
func (b *Block) Admit(ctx context.Context, network, driver string) error {
	blocked, err := b.Apply(ctx)
	if err != nil {
		return err
	}
	if blocked && object.BypassesFirewall(driver) {
		return apierror.Forbidden("cannot use network %s: this cluster is a rehearsal, and cannot block the outside on a %s network. "+
			"Use a bridge or an overlay network.\n%s", network, driver, api.HowToAllowOutside)
	}
	return nil
}

// Follow applies each change of the key to the running containers, until ctx ends.
func (b *Block) Follow(ctx context.Context) {
	changes, err := b.cfg.Store.Watch(ctx, object.KeyOutsideBlock)
	if err != nil {
		return // the cluster is closed
	}
	for range changes {
		if _, err := b.Apply(ctx); err != nil && ctx.Err() == nil {
			b.cfg.Log.Error("apply the rehearsal's block of the outside", "err", err)
		}
	}
}
