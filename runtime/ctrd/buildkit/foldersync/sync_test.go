//go:build linux

package foldersync

import (
	"bytes"
	"crypto/rand"
	"encoding/gob"
	"fmt"
	"io"
	"io/fs"
	"maps"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"github.com/moby/buildkit/cache"
	"github.com/moby/buildkit/cache/contenthash"
	"github.com/opencontainers/go-digest"
	"github.com/tonistiigi/fsutil/types"

	"github.com/minictl/minictl/testing/need"
)

// pair is a client's folder and the builder's copy.
type pair struct {
	t        *testing.T
	from, to string
	now      time.Time // the client's
	mode     func(fs.FileMode) fs.FileMode
	listing  Listing
	sums     contenthash.CacheContext
}

func newPair(t *testing.T) *pair {
	need.Root(t) // who owns the copy's files
	sums, err := contenthash.GetCacheContext(t.Context(), emptyRecord{id: rand.Text()})
	if err != nil {
		t.Fatal(err)
	}
	return &pair{t: t, from: t.TempDir(), to: t.TempDir(), now: time.Now().Add(time.Hour), listing: Listing{}, sums: sums}
}

// emptyRecord is a record of BuildKit's cache that stores nothing.
type emptyRecord struct {
	cache.RefMetadata
	id string
}

func (r emptyRecord) ID() string                               { return r.id }
func (emptyRecord) GetEqualMutable() (cache.RefMetadata, bool) { return nil, false }
func (emptyRecord) GetExternal(string) ([]byte, error)         { return nil, fs.ErrNotExist }
func (emptyRecord) SetExternal(string, []byte) error           { return nil }

func (p *pair) checksums() Checksums {
	return Checksums{NewHash: contenthash.NewFromStat, HandleChange: p.sums.HandleChange}
}

// cacheKey returns what decides whether BuildKit repeats a COPY of the whole folder.
func (p *pair) cacheKey() digest.Digest {
	p.t.Helper()
	key, err := p.sums.Checksum(p.t.Context(), nil, "/", contenthash.ChecksumOpts{}, nil)
	if err != nil {
		p.t.Fatal(err)
	}
	return key
}

// sync updates the copy, and returns the files that were sent.
func (p *pair) sync(filter Filter) (sent []string) {
	p.t.Helper()
	folders := Folders{"context": {Dir: p.from, Mode: p.mode, Open: func(path string) (io.ReadCloser, error) {
		sent = append(sent, path)
		return os.Open(filepath.Join(p.from, path))
	}}}

	builder, client := net.Pipe()
	defer builder.Close()
	go func() {
		defer client.Close()
		if err := folders.serve(p.t.Context(), client, func() time.Time { return p.now }); err != nil {
			p.t.Error(err)
		}
	}()

	changes, err := requestOn(builder, "context", filter, p.listing)
	if err == nil {
		err = changes.Apply(p.t.Context(), p.to, p.checksums())
	}
	if err != nil {
		p.t.Fatal(err)
	}
	return sent
}

func (p *pair) shell(dir, script string) string {
	p.t.Helper()
	cmd := exec.CommandContext(p.t.Context(), "sh", "-ec", script)
	cmd.Dir = dir
	out, err := cmd.CombinedOutput()
	if err != nil {
		p.t.Fatalf("%s: %v\n%s", script, err, out)
	}
	return string(out)
}

func TestOnlyChangesAreSent(t *testing.T) {
	const describe = `find . -mindepth 1 \( -type d -printf '%p %M\n' -o -printf '%p %M %n %T@ %l\n' \) -type f -exec cksum {} \; | sort`

	p := newPair(t)
	for _, step := range []struct{ change, wantSent string }{
		{"mkdir -p a/b c d; echo 1 >a/b/f; echo 2 >a/g; echo 3 >c/f; echo 4 >d/f; : >empty; seq 200000 >large; touch -d @1 */f",
			"[a/b/f a/g c/f d/f empty large]"},
		{"true", "[]"},
		{"echo 5 >a/b/f", "[a/b/f]"},
		{"echo 6 >c/f; touch -d @1 c/f", "[c/f]"}, // the same size and date
		{"mv c x; mv d c; mv x d", "[c/f d/f]"},
		{"rm large; ln -s a/g link", "[]"},
		{"ln a/g hard", "[a/g]"},
		{"echo 7 >hard", "[a/g]"},
		{"chmod 700 a/b", "[a/b/f]"},
		{"rm -r a empty; echo 8 >a; mkdir empty; echo 9 >\"empty/$(printf '\\377')\"", "[a empty/\xff hard]"},
		{"rm -r c; ln -s d c", "[]"},
		{"ln a second", "[a]"},
		{"rm a", "[second]"},
	} {
		p.shell(p.from, step.change)
		if sent := fmt.Sprint(p.sync(Filter{})); sent != step.wantSent {
			t.Errorf("%s: sent %s, want %s", step.change, sent, step.wantSent)
		}
		if want, got := p.shell(p.from, describe), p.shell(p.to, describe); got != want {
			t.Fatalf("%s: the copy has\n%swant\n%s", step.change, got, want)
		}

		fresh := newPair(t)
		fresh.from = p.from
		fresh.sync(Filter{})
		if got, want := p.cacheKey(), fresh.cacheKey(); got != want || !maps.Equal(p.listing, fresh.listing) {
			t.Fatalf("%s: the copy has the key %s and lists %v; a new one has %s and %v", step.change, got, p.listing, want, fresh.listing)
		}
	}
}

func TestCopyFollowsTheFilter(t *testing.T) {
	p := newPair(t)
	p.shell(p.from, "mkdir a b; touch a/f a/x.log b/f; ln -s b/f link")

	for _, step := range []struct {
		filter         Filter
		wantSent, want string
	}{
		{Filter{Follow: []string{"link"}}, "[b/f]", "b b/f link\n"},
		{Filter{Exclude: []string{"**/*.log"}}, "[a/f]", "a a/f b b/f link\n"},
		{Filter{Follow: []string{"a"}}, "[a/x.log]", "a a/f a/x.log\n"},
	} {
		sent := fmt.Sprint(p.sync(step.filter))
		if got := p.shell(p.to, "echo $(find * | sort)"); sent != step.wantSent || got != step.want {
			t.Errorf("%v: sent %s, and the copy has %s", step.filter, sent, got)
		}
	}
}

func TestCopyFollowsTheMappedModes(t *testing.T) {
	p := newPair(t)
	p.shell(p.from, "mkdir -m 700 a; mkdir -m 755 b; touch a/f b/f; chmod 644 a/f b/f")
	p.sync(Filter{})

	p.mode = func(mode fs.FileMode) fs.FileMode {
		if mode.IsDir() {
			return mode | 0o055
		}
		return mode
	}
	sent := fmt.Sprint(p.sync(Filter{}))
	if got := p.shell(p.to, "echo $(stat -c %a a a/f b/f)"); sent != "[a/f]" || got != "755 644 644\n" {
		t.Errorf("sent %s, and the modes are %s", sent, got)
	}
}

// A file's times cannot show a second change within one tick of the clock.
func TestFileThatHasJustChangedIsSentAgain(t *testing.T) {
	p := newPair(t)
	p.shell(p.from, "echo 1 >f")
	info, err := os.Stat(filepath.Join(p.from, "f"))
	if err != nil {
		t.Fatal(err)
	}

	p.now = changeTime(info)
	p.sync(Filter{})
	p.now = changeTime(info).Add(time.Hour)
	if second, third := p.sync(Filter{}), p.sync(Filter{}); len(second) != 1 || len(third) != 0 {
		t.Errorf("sent %q, and then %q", second, third)
	}
}

func TestEntriesStayInsideTheCopy(t *testing.T) {
	outside := t.TempDir()
	if err := os.WriteFile(filepath.Join(outside, "f"), nil, 0o600); err != nil {
		t.Fatal(err)
	}
	link := &types.Stat{Path: "a", Mode: uint32(fs.ModeSymlink), Linkname: outside}

	for _, bad := range []*types.Stat{
		{Path: "a/d", Mode: uint32(fs.ModeDir)}, {Path: "../d", Mode: uint32(fs.ModeDir)},
		{Path: "b", Linkname: "a/f"}, {Path: "b", Linkname: "a"},
	} {
		var stream bytes.Buffer
		out := gob.NewEncoder(&stream)
		for _, e := range []entry{{Stat: link}, {Stat: bad}, {}} {
			if err := out.Encode(e); err != nil {
				t.Fatal(err)
			}
		}

		p := newPair(t)
		changes := Changes{in: gob.NewDecoder(&stream), have: p.listing}
		if changes.Apply(t.Context(), p.to, p.checksums()) == nil {
			t.Errorf("%v was accepted", bad)
		}
	}
}
