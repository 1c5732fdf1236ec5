package wire

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net"
	"net/netip"
	"os"
	"path/filepath"
	"reflect"
	"testing"
	"time"
)

func must[T any](v T, err error) T {
	if err != nil {
		panic(err)
	}
	return v
}

// fakeProxy returns the files and counts that the test gives it.
type fakeProxy struct {
	tables chan Table
	files  []*os.File
	counts []Counts
}

func (f fakeProxy) Set(t Table)                                      { f.tables <- t }
func (f fakeProxy) Listen(_, _ []*os.File) error                     { return net.ErrClosed }
func (f fakeProxy) Listeners() (plain, secure []*os.File, err error) { return f.files, nil, nil }
func (f fakeProxy) SetSpool(file *os.File)                           { file.Close() }
func (f fakeProxy) Counts() []Counts                                 { return f.counts }
func (f fakeProxy) SetDraining(bool) time.Duration                   { return 0 }
func (f fakeProxy) Retire()                                          {}

func serve(t *testing.T, p Proxy) (path string) {
	t.Helper()
	folder := must(os.MkdirTemp("", "wire"))
	t.Cleanup(func() { os.RemoveAll(folder) })

	path = filepath.Join(folder, "control")
	l := must(net.ListenUnix("unix", &net.UnixAddr{Name: path}))
	t.Cleanup(func() { l.Close() })
	go func() { _ = Serve(l, p) }()
	return path
}

func dial(t *testing.T, path string) *Client {
	t.Helper()
	c := must(Dial(path))
	t.Cleanup(func() { c.Close() })
	return c
}

func tableOf(n int) Table {
	t := Table{Services: map[string]Service{}, Certificates: map[string]Certificate{}, Thumbprint: fmt.Sprint(n)}
	for i := range n {
		name := fmt.Sprintf("site%d.test", i)
		t.Routes = append(t.Routes, Route{Host: name, Service: name, Port: 80})
		t.Services[name] = Service{Name: name, Upstreams: []Upstream{{Addr: netip.MustParseAddr("192.0.2.1")}}}
		t.Certificates[name] = Certificate{[]byte(name), []byte("key")}
	}
	return t
}

func TestTablesArriveWhole(t *testing.T) {
	p := fakeProxy{tables: make(chan Table, 1)}
	c := dial(t, serve(t, p))
	set := func(want Table) {
		t.Helper()
		must(0, c.Set(t.Context(), want))
		if got := <-p.tables; !reflect.DeepEqual(got, want) {
			t.Fatalf("got %+v, want %+v", got, want)
		}
	}

	table := tableOf(2)
	set(tableOf(3))
	set(table)
	table.Services["site0.test"].Upstreams[0].Ports = map[string]uint16{"site0.test": 81} // in memory that Set has seen
	set(table)

	if c.Listen(t.Context(), nil, nil) == nil {
		t.Error("the proxy's error is lost")
	}
	set(table) // on a new connection
}

func TestDiffOfOneUpstreamIsSmall(t *testing.T) {
	next := tableOf(1000)
	next.Services["site7.test"] = Service{Name: "site7.test", UpstreamPending: true}
	if text := must(json.Marshal(diffTables(tableOf(1000), next))); len(text) > 200 {
		t.Errorf("it has %d bytes", len(text))
	}
}

func TestEarlierConnectionCannotSet(t *testing.T) {
	path := serve(t, fakeProxy{tables: make(chan Table, 2)})
	earlier, later := dial(t, path), dial(t, path)
	must(0, later.Set(t.Context(), tableOf(1)))
	if earlier.Set(t.Context(), tableOf(2)) == nil {
		t.Error("it has")
	}
}

func TestProxyIsNotTrusted(t *testing.T) {
	path := serve(t, fakeProxy{files: []*os.File{must(os.Open(os.DevNull))}, counts: []Counts{{Route: "a", Latency: []uint64{1}}}})
	c := dial(t, path)
	if plain, _, err := c.Listeners(t.Context()); err == nil {
		t.Errorf("got the listeners %v", plain)
	}
	if counts, err := c.Counts(t.Context()); err == nil {
		t.Errorf("got %v", counts)
	}

	must(0, os.Symlink(path, path+".link"))
	if _, err := Dial(path + ".link"); err == nil {
		t.Error("a link is followed")
	}
}

func FuzzMessage(f *testing.F) {
	f.Add(must(json.Marshal(message{Call: callSet, Change: diffTables(tableOf(2), tableOf(1))})))
	f.Add([]byte(`{"Counts":[{"Route":"a","Requests":{"2":1},"Latency":[0,0,0,0,0,0,1]}]}`))
	f.Add([]byte(`{"Plain":1,"Counts":[null]}`))
	f.Fuzz(func(t *testing.T, text []byte) {
		m := &message{}
		if m.decode(bytes.NewReader(text), uint32(len(text)), maxResponseBytes) != nil {
			return
		}

		m.listeners()
		if m.Change != nil {
			m.Change.apply(tableOf(2))
		}
		for _, c := range m.Counts {
			if c.Route == "" || len(c.Latency) != len(LatencyBuckets)+1 {
				t.Errorf("got %+v", c)
			}
		}
	})
}
