// Command app is every program of the shop in the proof's daily walk. Its argument names the part that it plays. Each volume has one
// file, with a number on each line.
//
// The parts report to the walk at $WALK, which may keep them waiting. That is how a job takes long without a clock.
package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log"
	"net/http"
	"net/url"
	"os"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"time"
)

const (
	rowsFile   = "/data/rows"
	schemaFile = "/data/schema"
	keyFile    = "/run/secrets/key"
	dbURL      = "http://db:8000"
)

func main() {
	parts := map[string]func(context.Context) error{
		"db": db, "web": web, "docs": docs, "worker": worker, "migrate": migrate, "job": job, "ping": ping, "version": version,
	}
	if len(os.Args) != 2 || parts[os.Args[1]] == nil {
		log.Fatal("usage: app PART")
	}
	if os.Getenv("BROKEN") == os.Args[1] {
		log.Fatal("this release is broken")
	}

	ctx, stop := signal.NotifyContext(context.Background(), syscall.SIGTERM)
	defer stop()
	if err := parts[os.Args[1]](ctx); err != nil {
		log.Fatal(err)
	}
}

// db keeps the orders and the number of the schema. Like a database, it holds a lock on its file.
func db(ctx context.Context) error {
	file, err := openRows()
	if err != nil {
		return err
	}
	defer file.Close()
	if err := syscall.Flock(int(file.Fd()), syscall.LOCK_EX|syscall.LOCK_NB); err != nil {
		return fmt.Errorf("lock %s: %w", rowsFile, err)
	}

	handle("/order", func(r *http.Request) error { return appendRow(r.FormValue("row")) })
	handle("/schema", func(r *http.Request) error { return raiseSchema(r.FormValue("to")) })
	return serve(ctx)
}

func raiseSchema(to string) error {
	text, _ := os.ReadFile(schemaFile) // a new database has none
	present, _ := strconv.Atoi(string(text))
	if wanted, _ := strconv.Atoi(to); wanted < present {
		return fmt.Errorf("the schema %d is newer than %d", present, wanted)
	}
	return os.WriteFile(schemaFile, []byte(to), 0o644)
}

func web(ctx context.Context) error {
	handle("/order", func(r *http.Request) error {
		_, err := get(r.Context(), dbURL+r.URL.RequestURI())
		return err
	})
	handle("/upload", func(r *http.Request) error { return appendRow(r.FormValue("row")) })
	return serve(ctx)
}

func docs(ctx context.Context) error { return serve(ctx) }

// worker is always busy. After its stop signal it finishes its job, which lasts until the walk answers.
func worker(ctx context.Context) error {
	reportStart(ctx)
	<-ctx.Done()
	_, err := report(context.WithoutCancel(ctx), "worker-stops", nil)
	return err
}

func migrate(ctx context.Context) error {
	_, err := get(ctx, dbURL+"/schema?to="+os.Getenv("VERSION"))
	_, reportErr := report(ctx, "migrated", url.Values{"ok": {strconv.FormatBool(err == nil)}})
	return errors.Join(err, reportErr)
}

// job works until the walk gives it a row. It then stores the row, if it has a volume.
func job(ctx context.Context) error {
	row, err := report(ctx, "job-begins", nil)
	if err != nil {
		return err
	}

	result := url.Values{}
	if _, err := os.Stat("/data"); err == nil {
		if err := appendRow(row); err != nil {
			return err
		}
		result.Set("row", row)
	}
	_, err = report(ctx, "job-ends", result)
	return err
}

func ping(ctx context.Context) error {
	_, err := get(ctx, "http://127.0.0.1:8000/")
	return err
}

func version(context.Context) error { return writeVersion(os.Stdout) }

// writeVersion writes the release's number and the secret.
func writeVersion(w io.Writer) error {
	key, _ := os.ReadFile(keyFile) // not every part has it
	_, err := fmt.Fprintf(w, "%s %s\n", os.Getenv("VERSION"), key)
	return err
}

// handle serves a path. A request that succeeds gets the version.
func handle(path string, do func(*http.Request) error) {
	http.HandleFunc(path, func(w http.ResponseWriter, r *http.Request) {
		if err := do(r); err != nil {
			http.Error(w, err.Error(), http.StatusConflict) // a 5xx would blame web's release for a database that is down
			return
		}
		_ = writeVersion(w)
	})
}

func serve(ctx context.Context) error {
	reportStart(ctx)
	handle("/", func(*http.Request) error { return nil })
	server := &http.Server{Addr: ":8000"}
	failed := make(chan error, 1)
	go func() { failed <- server.ListenAndServe() }()

	select {
	case err := <-failed:
		return err
	case <-ctx.Done():
		return server.Shutdown(context.WithoutCancel(ctx))
	}
}

func openRows() (*os.File, error) {
	return os.OpenFile(rowsFile, os.O_WRONLY|os.O_CREATE|os.O_APPEND, 0o644)
}

// appendRow returns once the row is on the disk.
func appendRow(row string) error {
	file, err := openRows()
	if err != nil {
		return err
	}
	defer file.Close()

	if _, err := fmt.Fprintf(file, "\n%s\n", row); err != nil { // a power cut may have left a part of a line
		return err
	}
	return file.Sync()
}

// reportStart gives up soon, since the network may be down after an accident.
func reportStart(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 5*time.Second)
	defer cancel()
	_, _ = report(ctx, "starts", url.Values{"service": {os.Getenv("PROOF_SERVICE")}})
}

func report(ctx context.Context, event string, values url.Values) (string, error) {
	return get(ctx, fmt.Sprintf("http://%s/%s?version=%s&%s", os.Getenv("WALK"), event, os.Getenv("VERSION"), values.Encode()))
}

func get(ctx context.Context, url string) (string, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, url, nil)
	if err != nil {
		return "", err
	}
	req.Close = true

	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return "", err
	}
	defer resp.Body.Close()

	body, err := io.ReadAll(resp.Body)
	if resp.StatusCode != http.StatusOK {
		return "", errors.New(strings.TrimSpace(string(body)))
	}
	return string(body), err
}
