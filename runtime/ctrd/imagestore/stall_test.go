package imagestore

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
	"testing/synctest"
	"time"
)

// trickle sends three bytes slowly, and then nothing.
type trickle struct{}

func (trickle) RoundTrip(r *http.Request) (*http.Response, error) {
	body, w := io.Pipe()
	context.AfterFunc(r.Context(), func() { w.CloseWithError(r.Context().Err()) })
	go func() {
		for range 3 {
			<-time.After(stallTimeout - time.Second)
			_, _ = w.Write([]byte("x"))
		}
	}()
	return &http.Response{Body: body}, nil
}

func TestStalledDownloadEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		resp, err := impatient{trickle{}}.RoundTrip(httptest.NewRequest(http.MethodGet, "https://registry.test/", nil))
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()

		if got, err := io.ReadAll(resp.Body); string(got) != "xxx" || !transient(err) {
			t.Errorf("read %q, %v", got, err)
		}
	})
}
