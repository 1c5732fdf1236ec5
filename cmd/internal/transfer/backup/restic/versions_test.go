package restic

import (
	"errors"
	"fmt"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/need"
	"github.com/minictl/minictl/testing/tier"
)

// useResticOf puts a Debian release's restic on the PATH; see testing/restic.sh.
func useResticOf(t *testing.T, suite string) {
	t.Helper()
	dir, err := filepath.Abs("../../../../../bin/peer/restic/" + suite)
	wantErr(t, err, nil)
	t.Setenv("PATH", dir)
}

func TestResticOfEachDebian(t *testing.T) {
	tier.Release(t)
	useResticOf(t, "bullseye")
	wantErr(t, CheckProgram(t.Context()), ErrTooOld)

	for _, suite := range []string{"bookworm", "trixie"} {
		t.Run(suite, func(t *testing.T) {
			useResticOf(t, suite)
			wantErr(t, CheckProgram(t.Context()), nil)
			t.Run("failures", TestResticsFailuresAreRecognized)
			t.Run("several files", TestSeveralFilesAreFoundAsTheManualSays)
			t.Run("mistakes", testMistakesAreNotRetried)
			t.Run("another host's lock", testLockOfAnotherHostStays)
		})
	}
}

func testMistakesAreNotRetried(t *testing.T) {
	for _, c := range []struct {
		status        int // 0 for a closed port
		code, message string
		want          error
	}{
		{403, "InvalidAccessKeyId", "The AWS Access Key Id you provided does not exist in our records.", ErrRefused},
		{403, "SignatureDoesNotMatch", "The request signature we calculated does not match the signature you provided.", ErrRefused},
		{404, "NoSuchBucket", "The specified bucket does not exist", ErrNoRepository},
		{0, "", "", ErrUnreachable},
	} {
		s3 := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.WriteHeader(c.status)
			fmt.Fprintf(w, "<Error><Code>%s</Code><Message>%s</Message></Error>", c.code, c.message)
		}))
		t.Cleanup(s3.Close)

		client := newClient(t)
		client.NoRetries = true
		client.Location = "s3:" + s3.URL + "/shop"
		client.Env = map[string]string{"AWS_ACCESS_KEY_ID": "AKIATEST", "AWS_SECRET_ACCESS_KEY": "tulip"}
		if c.status == 0 {
			s3.Close()
		}

		began := time.Now()
		_, err := client.Snapshots(t.Context(), "x")
		t.Logf("after %s: %v", time.Since(began).Round(time.Millisecond), err)
		wantErr(t, err, c.want)
	}
}

// To this machine, the lock of a process that has ended looks like that of a running one on a namesake.
func testLockOfAnotherHostStays(t *testing.T) {
	need.Root(t)
	production, ctx := newClient(t), t.Context()
	production.Hostname = "h1-production"
	wantErr(t, production.Init(ctx), nil)
	locks, savedLocks := filepath.Join(production.Location, "locks"), t.TempDir()
	_, err := production.Save(ctx, "host", "a.tar", []string{"x"}, source(func() error { return os.CopyFS(savedLocks, os.DirFS(locks)) }))
	wantErr(t, errors.Join(err, os.CopyFS(locks, os.DirFS(savedLocks))), nil)

	spare := production
	spare.Hostname = "h1-spare"
	wantErr(t, spare.Check(ctx, ""), ErrLocked)
	wantErr(t, production.Check(ctx, ""), nil)
}
