package wireguard

import (
	"encoding/json"
	"errors"
	"io/fs"
	"log/slog"
	"maps"
	"net/netip"
	"os"
	"path/filepath"
	"time"

	"golang.zx2c4.com/wireguard/wgctrl/wgtypes"

	"github.com/minictl/minictl/runtime/atomicfile"
)

// silence is how long nothing may arrive from a peer before its WireGuard session counts as lost. Peers are pinged
// every second.
const silence = 2500 * time.Millisecond

// record is the state of a peer that is saved across restarts and reboots.
type record struct {
	Key     Key            `json:"key"`
	Wished  netip.AddrPort `json:"wished,omitzero"`  // the UDP address that was last configured, in Peer.Endpoint
	Learned netip.AddrPort `json:"learned,omitzero"` // the UDP address that its packets have come from since then
}

// outdatedBy reports whether a known peer's configured endpoint has changed. The new endpoint then overrides Learned.
func (r record) outdatedBy(p Peer) bool {
	return r.Key != Key{} && p.Endpoint.IsValid() && p.Endpoint != r.Wished
}

// remember returns new records for the peers, by ID. Each keeps the Learned of its known record, unless that is
// outdated.
func remember(peers []Peer, known map[string]record) map[string]record {
	next := make(map[string]record, len(peers))
	for _, p := range peers {
		r := record{Key: p.Key, Wished: p.Endpoint}
		if old := known[p.ID]; !old.outdatedBy(p) {
			r.Learned = old.Learned
		}
		next[p.ID] = r
	}
	return next
}

// hearing is a peer's count of received bytes, and when it was seen to grow.
type hearing struct {
	bytes int64
	at    time.Time
}

// memory holds the state that the device cannot: the key of each peer ID, and the endpoints to restore in a recreated
// device. The file is only a cache, so errors in loading or saving it are only logged.
type memory struct {
	log  *slog.Logger
	file string

	peers   map[string]record // by Peer.ID; nil until load
	saved   map[string]record // the contents of the file
	failing bool              // the last attempt to save failed
	heard   map[Key]hearing
}

// load reads the file, once.
func (m *memory) load() {
	if m.peers != nil {
		return
	}

	text, err := os.ReadFile(m.file)
	if err == nil {
		err = json.Unmarshal(text, &m.saved)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		m.log.Warn("the peers' last endpoints cannot be read", "err", err)
		m.saved = nil
	}

	m.peers = make(map[string]record)
	maps.Copy(m.peers, m.saved)
}

// observe records which peers have sent something since the last call, and from where. The device also reports
// endpoints that have never answered, so Learned changes only together with the count of received bytes.
func (m *memory) observe(have *wgtypes.Device, now time.Time) {
	entries := byKey(have)
	heard := make(map[Key]hearing, len(entries))
	for id, r := range m.peers {
		entry := entries[r.Key]
		if entry.ReceiveBytes == 0 {
			continue
		}

		h := m.heard[r.Key]
		if h.bytes != entry.ReceiveBytes {
			h, r.Learned = hearing{entry.ReceiveBytes, now}, endpointOf(entry)
		}
		heard[r.Key], m.peers[id] = h, r
	}
	m.heard = heard
}

// silent reports whether nothing has come from a peer of late.
func (m *memory) silent(key Key, now time.Time) bool { return now.Sub(m.heard[key].at) > silence }

// keep records the peers that the device was given, and writes the file if anything is new.
func (m *memory) keep(peers []Peer) {
	m.peers = remember(peers, m.peers)
	if maps.Equal(m.peers, m.saved) {
		return
	}

	err := m.save()
	if err == nil {
		m.saved = maps.Clone(m.peers)
	} else if !m.failing {
		m.log.Warn("the peers' endpoints cannot be saved: after a reboot, finding them may take longer", "err", err)
	}
	m.failing = err != nil
}

func (m *memory) save() error {
	text, err := json.Marshal(m.peers)
	if err != nil {
		return err
	}
	if err := os.MkdirAll(filepath.Dir(m.file), 0o700); err != nil {
		return err
	}
	return atomicfile.Write(m.file, text)
}

// forget empties the memory and removes its file.
func (m *memory) forget() error {
	m.peers, m.saved, m.heard = nil, nil, nil
	err := os.Remove(m.file)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}

	_ = os.Remove(filepath.Dir(m.file)) // unless it holds something else
	return err
}
