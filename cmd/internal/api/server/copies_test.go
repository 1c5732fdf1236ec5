package server

import (
	"context"
	"errors"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/server/copyrouter"
)

type fakeCopies struct {
	copyrouter.Backend
	removed []api.CopyRef
}

func (f *fakeCopies) VolumeCopyRemove(_ context.Context, ref api.CopyRef) ([]api.VolumeCopy, error) {
	f.removed = append(f.removed, ref)
	return nil, nil
}

func (*fakeCopies) VolumeCopyExport(_ context.Context, _ api.CopyRef, w io.Writer) error {
	_, _ = w.Write(make([]byte, 1<<20))
	return errors.New("a block is damaged")
}

// A request that names no copy removes all. So one that names it badly must not get through.
func TestRemovingCopies(t *testing.T) {
	copies, cfg := &fakeCopies{}, (&fakes{}).config(t)
	cfg.Copies = copies

	for query, want := range map[string]int{"": 400, "volume=a&at=": 400, "volume=a&at=0": 400, "volume=a&at=x": 400, "volume=a&from=h&at=60": 200} {
		w := httptest.NewRecorder()
		New(cfg).ServeHTTP(w, httptest.NewRequest(http.MethodDelete, "/copies?"+query, nil))
		if w.Code != want {
			t.Errorf("%s: %d %s, want %d", query, w.Code, w.Body, want)
		}
	}

	if r := copies.removed; len(r) != 1 || r[0].Volume != "a" || r[0].From != "h" || r[0].At.Unix() != 60 {
		t.Errorf("removed %+v", r)
	}
}

func TestExportOfACopyBreaksOff(t *testing.T) {
	f := &fakes{}
	cfg := f.config(t)
	cfg.Copies = &fakeCopies{}
	srv := httptest.NewServer(New(cfg))
	defer srv.Close()

	answer, err := srv.Client().Get(srv.URL + "/copies/export?volume=a")
	if err != nil {
		t.Fatal(err)
	}
	defer answer.Body.Close()

	if _, err := io.Copy(io.Discard, answer.Body); !errors.Is(err, io.ErrUnexpectedEOF) {
		t.Errorf("the archive ended with %v", err)
	}

	srv.Close()
	if !strings.Contains(f.log.String(), "a block is damaged") {
		t.Errorf("the log lacks the reason: %s", f.log.String())
	}
}

func TestNoCopies(t *testing.T) {
	w := httptest.NewRecorder()
	New((&fakes{}).config(t)).ServeHTTP(w, httptest.NewRequest(http.MethodGet, "/copies/status", nil))
	if w.Code != http.StatusNotImplemented {
		t.Errorf("%d %s", w.Code, w.Body)
	}
}

func (*spyBackend) UncopiedPaths(context.Context) ([]string, error) { return nil, nil }
