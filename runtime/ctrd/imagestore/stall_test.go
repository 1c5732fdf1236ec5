package imagestore

import (
	"context"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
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
		resp, err := stallTimeoutTransport{trickle{}}.RoundTrip(httptest.NewRequest(http.MethodGet, "https://registry.test/", nil))
		if err != nil {
			t.Fatal(err)
		}
		defer resp.Body.Close()

		if got, err := io.ReadAll(resp.Body); string(got) != "xxx" || !transient(err) {
			t.Errorf("read %q, %v", got, err)
		}
	})
}

// deaf takes three bytes slowly, and then nothing.
type deaf struct{ taken *int }

func (d deaf) RoundTrip(r *http.Request) (*http.Response, error) {
	for ; *d.taken < 3 && r.Context().Err() == nil; *d.taken++ {
		_, _ = r.Body.Read(make([]byte, 1))
		<-time.After(stallTimeout - time.Second)
	}
	<-r.Context().Done()
	return nil, r.Context().Err()
}

func TestStalledUploadEnds(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		taken := 0
		_, err := stallTimeoutTransport{deaf{&taken}}.RoundTrip(httptest.NewRequest(http.MethodPut, "https://registry.test/", strings.NewReader("layer")))
		if taken != 3 || !transient(err) {
			t.Errorf("after %d bytes: %v", taken, err)
		}
	})
}
