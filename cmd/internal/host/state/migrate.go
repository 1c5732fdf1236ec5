package state

import (
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"

	mobycontainer "github.com/moby/moby/api/types/container"
	"github.com/moby/moby/api/types/mount"
	bolt "go.etcd.io/bbolt"

	"github.com/minictl/minictl/runtime/container"
)

// migrations upgrade the schema one version each, starting from 1. They run in the transaction that writes the new
// version.
var migrations = []func(*bolt.Tx) error{resolveOldMounts, noReserves, noIPv6, noPlugins, noMoves}

// migrate brings the file's schema from another version to [version].
func migrate(tx *bolt.Tx, from string) error {
	have, err := strconv.Atoi(from)
	if err != nil || have < 1 {
		return fmt.Errorf("schema version %q is none of minictl's: is this its file?", from)
	}
	want, err := strconv.Atoi(version)
	if err != nil {
		return err
	}
	if have > want {
		return fmt.Errorf("schema version %s is newer than this minictl's %s: install the newer minictl again", from, version)
	}

	for v := have; v < want; v++ {
		if err := migrations[v-1](tx); err != nil {
			return fmt.Errorf("bring schema version %d to %d: %w", v, v+1, err)
		}
	}
	return tx.Bucket([]byte(meta)).Put([]byte("version"), []byte(version))
}

// noReserves changes nothing: a host builds a missing list from the store.
// The new version keeps out older daemons, which would free reserved addresses without striking them off.
func noReserves(*bolt.Tx) error { return nil }

// noIPv6 changes nothing. The new version keeps out older daemons, which would ignore IPv6 subnets and addresses.
func noIPv6(*bolt.Tx) error { return nil }

// noPlugins changes nothing. The new version keeps out older daemons, which cannot speak to plugins.
func noPlugins(*bolt.Tx) error { return nil }

// noMoves changes nothing. The new version keeps out older daemons, which would write to the old copy of a moved volume.
func noMoves(*bolt.Tx) error { return nil }

// resolveOldMounts stores the mounts of containers from version 1, which parsed the flags at each start.
// That version had no volumes, so such a container does not get its image's.
func resolveOldMounts(tx *bolt.Tx) error {
	b := tx.Bucket([]byte(Containers))
	changed := map[string][]byte{} // a bucket must not change while it is walked
	err := b.ForEach(func(k, v []byte) error {
		var r Container
		if err := json.Unmarshal(v, &r); err != nil {
			return fmt.Errorf("read container %s: %w", k, err)
		}
		if r.Spec.HostConfig == nil {
			return nil
		}
		var err error
		if r.Spec.Mounts, err = oldMounts(r.Spec.HostConfig); err != nil {
			return fmt.Errorf("read container %s: %w", k, err)
		}
		changed[string(k)], err = json.Marshal(r)
		return err
	})

	for k, v := range changed {
		err = errors.Join(err, b.Put([]byte(k), v))
	}
	return err
}

// oldMounts parses each flag separately, so that combinations which version 1 accepted do not stop the daemon from
// starting.
func oldMounts(h *mobycontainer.HostConfig) ([]container.Mount, error) {
	var out []container.Mount
	add := func(one *mobycontainer.HostConfig) error {
		m, err := container.Mounts(one)
		out = append(out, m...)
		return err
	}

	for _, b := range h.Binds {
		f := strings.SplitN(b, ":", 3)
		if len(f) == 3 {
			f[2] = strings.Join(slices.DeleteFunc(strings.Split(f[2], ","), func(o string) bool { return o == "nocopy" }), ",")
			if f[2] == "" {
				f = f[:2]
			}
		}
		if err := add(&mobycontainer.HostConfig{Binds: []string{strings.Join(f, ":")}}); err != nil {
			return nil, err
		}
	}

	for _, m := range h.Mounts {
		if err := add(&mobycontainer.HostConfig{Mounts: []mount.Mount{m}}); err != nil {
			return nil, err
		}
	}
	return out, nil
}
