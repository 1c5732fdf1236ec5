package e2e

import (
	"context"
	"fmt"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/minictl/minictl/runtime/wait"
	"github.com/minictl/minictl/testing/browser"
	"github.com/minictl/minictl/testing/lab"
	"github.com/minictl/minictl/testing/tier"
)

// frontEnd is a project whose page loads a script, which may later load a chunk. Both have their release in their names.
type frontEnd struct {
	*site
	folder *appFolder
}

// The names of the front end. A browser can lead each to another host.
var frontEndNames = []string{"one.test", "two.test", "three.test"}

func newFrontEnd(t *testing.T, hosts int) *frontEnd {
	t.Helper()
	l := lab.New(t)
	f := &frontEnd{site: &site{t: t, l: l, visitor: l.Client("visitor")}, folder: newAppFolder(t, "front")}
	f.hosts = []*lab.Host{start(t, l, "host1")}
	f.hosts[0].MustMinictl("cluster", "init", "--advertise-addr", "eth0")
	for range hosts - 1 {
		f.addWorker()
	}

	f.folder.write("Dockerfile", "FROM busybox\nCOPY dist /www\nCMD sleep 1 && exec httpd -f -p 8000 -h /www\n")
	f.folder.write("compose.yaml", `services:
  web:
    build: .
    init: true
    restart: always
    read_only: true
    x-assets: /www/assets
    x-routes: [http://`+strings.Join(frontEndNames, ":8000, http://")+`:8000]
    deploy:
      replicas: ${REPLICAS:-3}
      update_config: {monitor: 1s}
`)
	return f
}

func (f *frontEnd) addWorker() *lab.Host {
	h := f.l.Host("host" + itoa(len(f.hosts)+1))
	h.Daemon()
	joinServingWorker(f.t, f.hosts[0], h)
	f.hosts = append(f.hosts, h)
	return h
}

func (f *frontEnd) release(n int) {
	f.t.Helper()
	f.must(os.RemoveAll(filepath.Join(f.folder.dir, "dist")))
	f.folder.write("dist/index.html", fmt.Sprintf(`<!doctype html><body><script src="/assets/app-%d.js"></script>`, n))
	f.folder.write(fmt.Sprintf("dist/assets/app-%d.js", n), fmt.Sprintf(`document.body.append("release %d")
		window.loadChunk = () => fetch("/assets/chunks/chunk-%[1]d.js", {cache: "no-store"}).then(response => response.ok)`, n))
	f.folder.write(fmt.Sprintf("dist/assets/chunks/chunk-%d.js", n), "// a chunk")
	f.folder.write("dist/assets/manifest.json", itoa(n))
	f.folder.run(f.hosts[0], 0, "minictl deploy")
}

func (f *frontEnd) fetch(h *lab.Host, path string) (text string, err error) {
	a, err := f.get(h.Addr(), "http://"+frontEndNames[0]+path)
	if err == nil && a.StatusCode != http.StatusOK {
		err = errf("%s through %s: %s", path, h.Name(), a.Status)
	}
	return a.text, err
}

var scriptPattern = regexp.MustCompile(`/assets/app-\d+\.js`)

// visitDuring loads the page and its script through each host during a change, and expects each host to switch once.
func (f *frontEnd) visitDuring(what string, change func()) {
	f.t.Helper()
	ctx, cancel := context.WithCancel(f.t.Context())
	var visitors sync.WaitGroup
	defer visitors.Wait()
	defer cancel()

	for _, h := range f.hosts {
		visitors.Go(func() {
			var scripts []string
			for range wait.Every(ctx, 10*time.Millisecond) {
				page, err := f.fetch(h, "/")
				scripts = slices.Compact(append(scripts, scriptPattern.FindString(page)))
				if err == nil {
					_, err = f.fetch(h, scriptPattern.FindString(page))
				}
				if err != nil {
					f.t.Errorf("during %s: %v", what, err)
					return
				}
			}
			if len(scripts) != 2 {
				f.t.Errorf("during %s, the pages through %s had the scripts %v", what, h.Name(), scripts)
			}
		})
	}
	change()
}

// TestOneReleaseServes deploys a site with hashed assets, rolls it back, and scales it onto a worker that has neither image.
func TestOneReleaseServes(t *testing.T) {
	t.Parallel()
	f := newFrontEnd(t, 1)
	manager := f.hosts[0]
	f.release(1)
	f.visitDuring("a release", func() { f.release(2) })
	f.visitDuring("a rollback", func() { f.folder.run(manager, 0, "minictl stack rollback front") })

	worker := f.addWorker()
	f.folder.run(manager, 0, "minictl compose scale web=4")
	replicas := serviceContainers(worker, "front_web")
	if len(replicas) != 1 {
		t.Fatalf("the worker has the replicas %v", replicas)
	}
	files := worker.MustMinictl("exec", replicas[0], "sh", "-c", "cd /www/assets && echo *.js chunks/* && cat manifest.json")
	wantMatch(t, "the worker's assets", files, `^app-1.js app-2.js chunks/chunk-1.js chunks/chunk-2.js\n1$`)

	out := f.folder.run(manager, 0, "sed -i s,/www/assets,/www/asets, compose.yaml && minictl deploy")
	wantMatch(t, "a mistyped path", out, `WARNING: the image of front_web has no directory /www/asets`)
}

// TestRequestsStayOnTheirHost counts which replicas answer through one host, when it is idle and when it is busy.
func TestRequestsStayOnTheirHost(t *testing.T) {
	tier.CI(t)
	t.Parallel()
	l := lab.New(t)
	s := &site{t: t, l: l, visitor: l.Client("visitor")}
	entrance, _, _ := s.encrypted()
	s.create(entrance, "web", "--mode global --hostname {{.Node.Hostname}} --route http://"+shopName+":8000")

	count := func(visitors, visits int, query string) map[string]int {
		var mu sync.Mutex
		var running sync.WaitGroup
		counts := map[string]int{}
		for range visitors {
			running.Go(func() {
				for range visits {
					a, err := s.get(entrance.Addr(), "http://"+shopName+"/page"+query)
					if err != nil {
						t.Error(err)
					}
					mu.Lock()
					counts[a.seen.Replica]++
					mu.Unlock()
				}
			})
		}
		running.Wait()
		t.Logf("%d visitors: %v", visitors, counts)
		return counts
	}

	if counts := count(1, 100, ""); counts[entrance.Name()] != 100 {
		t.Errorf("one visitor's requests went to %v", counts)
	}
	if counts := count(30, 5, "?wait=200ms"); len(counts) != 3 {
		t.Errorf("the requests of thirty visitors went to %v", counts)
	}
}

// watchSite runs in a tab of the site. It loads the page in a frame again and again, and has the frame that it has opened before a
// release load a chunk.
const watchSite = `
window.counts = {Pages: 0, Blank: 0, Chunks: 0, FailedChunks: 0}
window.openFrame = () => new Promise(resolve => {
	const frame = document.createElement("iframe")
	frame.onload = () => resolve(frame)
	frame.src = "/?visit=" + Math.random()
	document.body.append(frame)
})
window.keepOpen = async () => { window.kept = await openFrame() }
window.watching = keepOpen().then(async () => {
	while (!window.isDone) {
		const frame = await openFrame()
		counts.Pages++
		counts.Blank += frame.contentDocument?.body.innerText.startsWith("release") ? 0 : 1
		frame.remove()
		counts.Chunks++
		counts.FailedChunks += await kept.contentWindow.loadChunk?.().catch(() => false) ? 0 : 1
		await new Promise(resolve => setTimeout(resolve, 100))
	}
})
0`

// TestReleasesInChromium keeps a tab open through each of three hosts, during ten releases.
func TestReleasesInChromium(t *testing.T) {
	tier.Release(t)
	t.Parallel()
	f := newFrontEnd(t, len(frontEndNames))
	f.release(0)

	rules := "--host-resolver-rules="
	for i, name := range frontEndNames {
		rules += "MAP " + name + " " + f.hosts[i].Addr().String() + ", "
	}
	chromium := browser.StartIn(t, f.visitor.Do, rules+"MAP * ~NOTFOUND", "--disable-background-timer-throttling")
	var tabs []*browser.Page
	for _, name := range frontEndNames {
		tab := chromium.Open(t, "http://"+name, browser.Screen{Width: 400, Height: 300})
		tab.Eval(watchSite, nil)
		tabs = append(tabs, tab)
	}

	for n := 1; n <= 10; n++ {
		f.release(n)
		for _, tab := range tabs {
			tab.Eval("keepOpen()", nil)
		}
	}

	for i, tab := range tabs {
		var counts struct{ Pages, Blank, Chunks, FailedChunks int }
		tab.Eval("window.isDone = true, watching.then(() => counts)", &counts)
		t.Logf("through %s: %+v", f.hosts[i].Name(), counts)
		if counts.Pages < 10 || counts.Blank+counts.FailedChunks > 0 {
			t.Errorf("through %s: %+v", f.hosts[i].Name(), counts)
		}
	}
}
