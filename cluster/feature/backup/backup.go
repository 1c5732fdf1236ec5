// Package backup defines the file that `minictl cluster backup` writes, and copies it back into an empty store.
package backup

import (
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"slices"
	"time"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/data/identity"
	"github.com/minictl/minictl/cluster/data/keyring"
	"github.com/minictl/minictl/cluster/data/keyspace"
	"github.com/minictl/minictl/cluster/data/kinds"
	"github.com/minictl/minictl/cluster/data/node"
	"github.com/minictl/minictl/cluster/data/statedir"
	"github.com/minictl/minictl/cluster/feature/trust"
	"github.com/minictl/minictl/cluster/store"
)

// The header lets Read recognize unrelated files and newer formats.
const (
	format  = "minictl cluster backup"
	version = 2         // has the fields of version 1, and keeps out the releases that would ignore keyspace.Format
	maxSize = 256 << 20 // bytes; 10,000 endpoints take 5 MB
)

// Backup holds the cluster's store, including the CA's private key, and the identity of the host that made it. It holds
// no host-local state: containers, local networks, volumes or images.
type Backup struct {
	Format  string    `json:"format"`
	Version int       `json:"version"`
	Made    time.Time `json:"made"`
	By      string    `json:"by"` // version of the daemon
	Cluster string    `json:"cluster"`
	Epoch   string    `json:"epoch"`          // the store's generation; each recovery or restore starts one
	Past    []string  `json:"past,omitempty"` // the earlier epochs
	Self    node.Node `json:"self"`           // the host that made it; a restored host takes this identity
	Key     []byte    `json:"key"`            // of Self, PKCS #8 DER
	Pairs   []pair    `json:"pairs"`          // the store's keys and values
	// Sealing holds the keys for the secrets in Pairs.
	Sealing []keyring.Key `json:"sealing,omitempty"`
}

type pair struct {
	Key   string `json:"k"`
	Value []byte `json:"v"`
}

// New returns a backup of pairs, the store's content, by the host with state st and private key key. The caller fills
// in Made, By and Sealing.
func New(st statedir.State, key []byte, pairs []store.Pair, table kinds.Table) Backup {
	b := Backup{
		Format:  format,
		Version: version,
		Cluster: st.Cluster,
		Epoch:   st.Epoch,
		Past:    st.Past,
		Self:    st.Self,
		Key:     key,
	}
	for _, p := range pairs {
		if table.Of(p.Key).Backup != kinds.Omitted {
			b.Pairs = append(b.Pairs, pair{p.Key, p.Value})
		}
	}
	return b
}

// Write encodes b in the format that Read accepts.
func (b Backup) Write(w io.Writer) error {
	if err := json.NewEncoder(w).Encode(b); err != nil {
		return fmt.Errorf("write backup: %w", err)
	}
	return nil
}

// Read decodes and checks a backup. It returns ErrNotImplemented for a newer format and ErrInvalidArgument for
// any other bad input.
func Read(r io.Reader) (Backup, error) {
	raw, err := io.ReadAll(io.LimitReader(r, maxSize+1))
	if err != nil {
		return Backup{}, fmt.Errorf("read backup: %w", err)
	}

	bad := func(msg string, args ...any) (Backup, error) {
		return Backup{}, fmt.Errorf("read backup: "+msg+": %w", append(args, errdefs.ErrInvalidArgument)...)
	}
	if len(raw) > maxSize {
		return bad("more than %d bytes", maxSize)
	}

	var head struct {
		Format  string `json:"format"`
		Version int    `json:"version"`
		By      string `json:"by"`
	}
	if json.Unmarshal(raw, &head) != nil || head.Format != format {
		return bad("this is not what minictl cluster backup writes, or not all of it")
	}

	if head.Version < 1 || head.Version > version {
		return Backup{}, fmt.Errorf("read backup: it has version %d, written by minictl %.40q, and this minictl knows %d; "+
			"upgrade minictl on this host: %w",
			head.Version, head.By, version, errdefs.ErrNotImplemented)
	}

	var b Backup
	if err := json.Unmarshal(raw, &b); err != nil {
		return bad("%w", err)
	}

	if err := b.Check(); err != nil {
		return bad("%w", err)
	}
	return b, nil
}

// Check verifies that b holds everything needed to restore a host.
func (b Backup) Check() error {
	key, err := identity.ParseKey(b.Key)
	if err != nil {
		return err
	}
	if node.ID(key.ID) != b.Self.ID {
		return fmt.Errorf("it is of node %s and holds the key of node %s", b.Self.ID, key.ID)
	}

	if err := b.Self.Check(); err != nil {
		return err
	}
	if b.Cluster == "" || b.Epoch == "" {
		return errors.New("no cluster or epoch")
	}

	for _, p := range b.Pairs {
		if err := (store.Txn{Then: []store.Op{{Key: p.Key, Value: p.Value}}}).Validate(); err != nil {
			return err
		}
	}

	if err := keyring.Check(b.Sealing); err != nil {
		return err
	}
	if _, err := b.authority(); err != nil {
		return err
	}

	_, err = b.gossipKeys()
	return err
}

func (b Backup) value(key string) []byte {
	i := slices.IndexFunc(b.Pairs, func(p pair) bool { return p.Key == key })
	if i < 0 {
		return nil
	}
	return b.Pairs[i].Value
}

func (b Backup) authority() (*identity.Authority, error) {
	var ca identity.Authority
	if err := json.Unmarshal(b.value(keyspace.CA), &ca); err != nil {
		return nil, fmt.Errorf("no good authority: %w", err)
	}
	return &ca, nil
}

func (b Backup) gossipKeys() ([][]byte, error) {
	var keys [][]byte
	if err := json.Unmarshal(b.value(keyspace.GossipKeys), &keys); err != nil || len(keys) == 0 || len(keys[0]) != trust.GossipKeySize {
		return nil, errors.New("no good gossip key")
	}
	return keys, nil
}
