package restic

import (
	"context"
	"errors"
	"fmt"
	"io"
	"math/rand/v2"
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"github.com/minictl/minictl/testing/need"
	"github.com/minictl/minictl/testing/tier"
)

// newClient returns a client of the restic on the PATH, where make puts Debian's, for a repository that does not exist yet.
func newClient(t *testing.T) Client {
	t.Helper()
	if testing.Short() {
		t.Skip("runs restic")
	}
	need.Program(t, "restic")
	return Client{Repository: Repository{Location: filepath.Join(t.TempDir(), "repo"), Password: "tulip"}, Dir: t.TempDir()}
}

func wantErr(t *testing.T, got, want error) {
	t.Helper()
	if !errors.Is(got, want) {
		t.Fatalf("got %v, want %v", got, want)
	}
}

// source writes more than a pipe holds, so restic has taken its lock by the time that then is called.
func source(then func() error) func(context.Context, io.Writer) error {
	return func(_ context.Context, w io.Writer) error {
		if _, err := io.CopyN(w, rand.NewChaCha8([32]byte{}), 1<<20); err != nil {
			return err
		}
		return then()
	}
}

func TestBrokenSourceLeavesNoSnapshot(t *testing.T) {
	c, ctx := newClient(t), t.Context()
	wantErr(t, c.Init(ctx), nil)

	_, err := c.Save(ctx, "host", "a.tar", []string{"x"}, source(func() error { return io.ErrUnexpectedEOF }))
	wantErr(t, err, io.ErrUnexpectedEOF)
	if all, err := c.Snapshots(ctx, "x"); err != nil || len(all) != 0 {
		t.Fatalf("snapshots: %v, %v", all, err)
	}
}

func TestResticsFailuresAreRecognized(t *testing.T) {
	tier.Release(t)
	c, ctx := newClient(t), t.Context()
	_, err := c.Snapshots(ctx, "x")
	wantErr(t, err, ErrNoRepository)
	wantErr(t, c.Init(ctx), nil)

	wrong := c
	wrong.Password = "rose"
	_, err = wrong.Save(ctx, "host", "a.tar", []string{"x"}, source(func() error { return nil }))
	wantErr(t, err, ErrWrongPassword)

	locks, savedLocks := filepath.Join(c.Location, "locks"), t.TempDir()
	var besideBackup error
	_, err = c.Save(ctx, "host", "a.tar", []string{"x"}, source(func() error {
		besideBackup = c.Check(ctx, "")
		return os.CopyFS(savedLocks, os.DirFS(locks))
	}))
	wantErr(t, err, nil)
	wantErr(t, besideBackup, ErrLocked)

	t.Log("the lock of a process that has ended is removed")
	wantErr(t, os.CopyFS(locks, os.DirFS(savedLocks)), nil)
	wantErr(t, c.Check(ctx, "1/30"), nil)

	packs, _ := filepath.Glob(filepath.Join(c.Location, "data", "*", "*"))
	wantErr(t, os.Remove(packs[0]), nil)
	wantErr(t, c.Check(ctx, ""), ErrDamaged)

	wantErr(t, os.WriteFile(filepath.Join(c.Location, "snapshots", strings.Repeat("a", 64)), make([]byte, 200), 0o600), nil)
	_, err = c.Snapshots(ctx, "x")
	wantErr(t, err, ErrDamaged)
}

func TestCredentialsStayOutOfSight(t *testing.T) {
	c := Client{Repository: Repository{
		Location: "rest:https://me:h%2Funter2@example.com/shop",
		Password: `tu"lip`,
		Env:      map[string]string{"AWS_SECRET_ACCESS_KEY": "wJal/K7", "AWS_DEFAULT_REGION": "eu-west-1"},
	}}
	stderr := "Fatal: " + c.Location + " h/unter2 ?key=wJal%2FK7 eu-west-1\nmain.open\n\t/src/global.go:7\n" + `{"message":"tu\"lip wJal/K7"}`
	if got, want := c.summarize(stderr), "rest:https://me:***@example.com/shop *** ?key=*** eu-west-1; *** ***"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	process := c.newProcess(t.Context(), command{args: []string{"init"}})
	if got := fmt.Sprint(c.Repository, process.Args); got != "rest:https://me:***@example.com/shop [restic init]" {
		t.Errorf("location and arguments: %s", got)
	}
}

func TestValidateLocation(t *testing.T) {
	for location, isValid := range map[string]bool{
		"/mnt/nas": true, "local:/mnt/nas": true, "sftp:me@nas:shop": true, "sftp://me@nas:2222//shop": true, "s3:http://s3:9000/b": true,
		"": false, "./here": false, "~/here": false, "https://s3.example.com/b": false, "me@nas:shop": false, "rest:http://me:a/b@nas/": false,
	} {
		if err := (Repository{Location: location, Password: "x"}).Validate(); (err == nil) != isValid {
			t.Errorf("%q: %v", location, err)
		}
	}
}

func FuzzSummarize(f *testing.F) {
	f.Add("Fatal: a\n", `{"message":"b"}`)
	f.Fuzz(func(t *testing.T, before, after string) {
		r := Repository{Password: "xq7tulip"}
		if got := r.summarize(before + r.Password + after); strings.Contains(got, r.Password) || strings.Contains(got, "\n") {
			t.Errorf("got %q", got)
		}
	})
}

func TestLostConnectionIsNoDamage(t *testing.T) {
	const verdict = "\nFatal: repository contains errors\n"
	if isDamage("pack 3f9c failed to download: dial tcp 192.0.2.1:443: connection refused"+verdict) || !isDamage("pack 3f9c: does not exist"+verdict) {
		t.Error("want only the missing pack to count as damage")
	}
}

// The version fits into the pipe, so restic succeeds although its output cannot be written.
func TestFailedWriteOfTheLastOutputIsNamed(t *testing.T) {
	r, w := io.Pipe()
	r.CloseWithError(syscall.ENOSPC)

	err := newClient(t).run(t.Context(), command{args: []string{"version"}, stdout: w, timeout: stallTimeout})
	wantErr(t, err, syscall.ENOSPC)
}
