package main

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"time"
)

const (
	targetReturnMs = 1000
	targetLogsMs   = 500
	deployRounds   = 7
	composeProgram = "bin/cli-plugins/docker-compose"
)

// deploys times moments within commands, such as the new version's first answer. Package daily times the commands as a whole.
func (b *bench) deploys() error {
	dir, err := os.MkdirTemp("", "bench-deploy")
	if err != nil {
		return err
	}
	defer os.RemoveAll(dir)

	if err := b.projectLogs(filepath.Join(dir, "thirty")); err != nil {
		return err
	}
	if err := b.upReturns(filepath.Join(dir, "three")); err != nil {
		return err
	}
	return b.editedDeploy(filepath.Join(dir, "edited"))
}

func (b *bench) projectLogs(dir string) error {
	const file = "services: {web: {image: busybox, command: sh -c 'seq 100; exec httpd -f', init: true, restart: always, scale: 30}}"
	return b.onProject(dir, file, func() error {
		err := b.timeEach("`compose logs --tail 10` of 30 replicas, to the first line", commandRounds, targetLogsMs,
			func(e *engine) (time.Duration, error) { return e.firstLine(dir, "logs", "--tail", "10") })
		if err != nil {
			return err
		}

		return b.timeEach("… to the last line", commandRounds, 0, func(e *engine) (time.Duration, error) {
			c, err := e.verb(dir, "logs", "--tail", "10")
			return c.wall, err
		})
	})
}

// upReturns counts from the line that the last new replica logs as it starts. It has no health check, and so is ready then.
func (b *bench) upReturns(dir string) error {
	const file = "services: {web: {image: busybox, command: sh -c 'echo; exec httpd -f', init: true, restart: always, scale: 3}}"
	const title = "from the last of three new replicas' being ready until `compose up -d` returns"
	return b.onProject(dir, file, func() error {
		return b.timeEach(title, deployRounds, targetReturnMs, func(e *engine) (time.Duration, error) {
			// Only a first deploy returns at once. An update is verified first, because it can be rolled back.
			if _, err := e.verb(dir, "down"); err != nil {
				return 0, err
			}
			if _, err := e.verb(dir, "up", "-d"); err != nil {
				return 0, err
			}
			returned := time.Now()

			logs, err := e.verb(dir, "logs", "--tail", "1", "--timestamps", "--no-log-prefix")
			var ready time.Time
			for word := range strings.FieldsSeq(logs.out) {
				if at, _ := time.Parse(time.RFC3339Nano, word); at.After(ready) {
					ready = at
				}
			}
			if err == nil && ready.IsZero() {
				err = fmt.Errorf("the logs have no time: %q", logs.out)
			}
			return returned.Sub(ready), err
		})
	})
}

// onProject measures while the project of a compose file runs.
func (b *bench) onProject(dir, file string, measure func() error) error {
	if err := writeFiles(dir, map[string]string{"compose.yaml": file}); err != nil {
		return err
	}

	if err := b.each(func(e *engine) error { _, err := e.up(dir); return err }); err != nil {
		return err
	}
	return errors.Join(measure(), b.each(func(e *engine) error { return e.down(dir) }))
}

// timeEach adds a figure with a target in milliseconds, which may be 0.
func (b *bench) timeEach(title string, usual int, target float64, measure func(*engine) (time.Duration, error)) error {
	took, err := b.turns(b.rounds(usual), func(e *engine) (float64, error) {
		d, err := measure(e)
		return ms(d), err
	})
	if err != nil {
		return err
	}

	f := versus(title, took, 0)
	f.Target = target
	b.table.Add(f)
	return nil
}

func (b *bench) editedDeploy(dir string) error {
	err := writeFiles(dir, map[string]string{
		"compose.yaml": `services: {web: {build: ., init: true, restart: always, ports: ["8088:80"]}}`,
		"Dockerfile":   "FROM busybox\nCOPY index.html /www/\nCMD [\"httpd\", \"-f\", \"-p\", \"80\", \"-h\", \"/www\"]\n",
	})
	if err != nil {
		return err
	}

	var version int
	edit := func(e *engine) (float64, error) {
		version++
		page := fmt.Sprint("version ", version)
		if err := writeFiles(dir, map[string]string{"index.html": page}); err != nil {
			return 0, err
		}

		ctx, cancel := context.WithTimeout(context.Background(), waitLimit)
		defer cancel()

		began, ended := time.Now(), make(chan error, 1)
		go func() {
			_, err := e.up(dir)
			if err != nil {
				cancel()
			}
			ended <- err
		}()

		unanswered := await(ctx, func() error { return e.serves(ctx, "8088", page) })
		took := ms(time.Since(began))
		if err := <-ended; err != nil {
			return 0, err
		}
		return took, unanswered
	}

	if _, err := b.turns(1, edit); err != nil { // the first build has no cache
		return err
	}
	answered, err := b.turns(deployRounds, edit)
	if err != nil {
		return err
	}

	b.table.Add(versus("from an edited line to the new version's answer, by `deploy` (beside it: `compose up -d --build`)", answered, 0))
	return b.each(func(e *engine) error { return e.down(dir) })
}

// up builds and runs the compose project in dir.
func (e *engine) up(dir string) (call, error) {
	if e.docker != nil {
		return e.compose().run("--project-directory", dir, "up", "-d", "--build")
	}
	return e.onHost("deploy", "--project-directory", dir)
}

// verb runs one of compose's on the project in dir.
func (e *engine) verb(dir string, args ...string) (call, error) {
	args = append([]string{"--project-directory", dir}, args...)
	if e.docker != nil {
		return e.compose().run(args...)
	}
	return e.onHost(append([]string{"compose"}, args...)...)
}

// firstLine returns how long a verb takes to print one. On the host, a shell notes the times.
func (e *engine) firstLine(dir string, args ...string) (time.Duration, error) {
	args = append([]string{"--project-directory", dir}, args...)
	if e.docker != nil {
		var out firstWrite
		began := time.Now()
		_, err := e.compose().runTo(&out, args...)
		return out.at.Sub(began), err
	}

	const script = `date +%s%N; "$0" compose "$@" | { read -r line && date +%s%N; cat >/dev/null; }`
	out, said, _ := e.host.Run(context.Background(), append([]string{"sh", "-c", script, e.bin}, args...)...)

	var began, first time.Duration
	if _, err := fmt.Sscan(out, &began, &first); err != nil {
		return 0, fmt.Errorf("compose has printed nothing: %s", said)
	}
	return first - began, nil
}

// firstWrite notes when that was, and keeps nothing.
type firstWrite struct{ at time.Time }

func (w *firstWrite) Write(b []byte) (int, error) {
	w.at = cmp.Or(w.at, time.Now())
	return len(b), nil
}

// onHost runs minictl there, though entering the host is timed too: elsewhere root would unpack the program for each command.
func (e *engine) onHost(args ...string) (call, error) {
	began := time.Now()
	out, said, code := e.host.Minictl(args...)
	if code != 0 {
		return call{}, fmt.Errorf("%s: exit code %d: %s", args[0], code, said)
	}
	return call{out: out, wall: time.Since(began)}, nil
}

func (e *engine) down(dir string) (err error) {
	if e.docker == nil {
		_, err = e.run("stack", "rm", filepath.Base(dir))
	} else {
		_, err = e.compose().run("--project-directory", dir, "down")
	}
	return err
}

func (e *engine) compose() client { return client{bin: composeProgram, args: e.args, config: e.config} }

// serves returns nil if a port of the engine's host answers with page.
func (e *engine) serves(ctx context.Context, port, page string) error {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+e.host.Addr().String()+":"+port, nil)
	if err != nil {
		return err
	}

	resp, err := (&http.Transport{DialContext: e.host.Dial, DisableKeepAlives: true}).RoundTrip(req)
	if err != nil {
		return err
	}
	defer resp.Body.Close()

	got, err := io.ReadAll(resp.Body)
	if err == nil && strings.TrimSpace(string(got)) != page {
		err = fmt.Errorf("the page says %q, want %q", got, page)
	}
	return err
}

func writeFiles(dir string, files map[string]string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return err
	}

	for name, content := range files {
		if err := os.WriteFile(filepath.Join(dir, name), []byte(content), 0o644); err != nil {
			return err
		}
	}
	return nil
}
