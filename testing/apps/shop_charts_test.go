package apps

import (
	"errors"
	"flag"
	"fmt"
	"math"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strconv"
	"testing"
	"time"

	"github.com/minictl/minictl/runtime/wait"
	"github.com/minictl/minictl/testing/browser"
	"github.com/minictl/minictl/testing/tier"
)

var pictures = flag.String("pictures", "", "a folder for pictures of the dashboard")

// leak makes each request for the products slow and keep memory, and logs text that looks like markup.
const leak = `$a import time\nkept, fast = [], products\ndef products(request):\n` +
	`    kept.append(b"x" * (1 << 18)); print("<img src=x> kept", len(kept)); time.sleep(0.4); return fast(request)\n` +
	`urlpatterns[1] = path("products", products)`

// browse reads the products until a whole minute has passed, and returns that minute with its sorted response times.
func (s *shop) browse() (minute time.Time, times []time.Duration) {
	const readingInterval = 10 * time.Second // a minute's requests begin with the last reading before it
	minute = time.Now().Add(readingInterval).Truncate(time.Minute).Add(time.Minute)
	for range wait.Every(s.t.Context(), 500*time.Millisecond) {
		began := time.Now()
		if began.Sub(minute) >= time.Minute {
			break
		}
		_, err := s.products(http.MethodGet)
		s.must(err)
		if began.After(minute) {
			times = append(times, time.Since(began))
		}
	}
	slices.Sort(times)
	return minute, times
}

// webMemory adds up the anonymous memory of gunicorn's processes, in bytes.
func (s *shop) webMemory() float64 {
	kib, err := strconv.ParseFloat(s.shell(0, `minictl compose exec -T web sh -c 'cat /proc/[0-9]*/smaps_rollup 2>/dev/null; true' |
		awk '/^Pss_Anon/ { sum += $2 } END { print sum }'`), 64)
	s.must(err)
	return kib * 1024
}

// awaitPage waits until an expression is true.
func (s *shop) awaitPage(page *browser.Page, condition string) {
	s.t.Helper()
	s.Eventually(2*patient, func() error {
		var text string
		page.Eval(`(async () => (`+condition+`) ? "" : document.body.innerText)()`, &text)
		if text != "" {
			return fmt.Errorf("want %s in:\n%s", condition, text)
		}
		return nil
	})
}

// charted returns the peak that a chart's first line has for a minute.
func (s *shop) charted(page *browser.Page, chart string, minute time.Time) (value float64) {
	s.t.Helper()
	read := fmt.Sprintf(`plots.filter(p => p.root.closest("#%s")).map(p => p.data[2][p.data[0].indexOf(%d)])[0]`, chart, minute.Unix()+30)
	s.awaitPage(page, "await loadCharts(), "+read)
	page.Eval(read, &value)
	return value
}

// TestShopOnTheCharts finds a release that is slow and leaks memory, in a browser.
func TestShopOnTheCharts(t *testing.T) {
	tier.Release(t, "test-apps")
	t.Parallel()
	s := newShop(t, 2)
	goodMinute, _ := s.browse()
	goodMemory := s.webMemory()
	s.release(0, "views.py", leak)
	badMinute, times := s.browse()
	badMemory := s.webMemory()

	dashboard := s.hosts[0].Start(abs(t, "../../bin/minictl"), "dashboard", "--no-open")
	var address string
	s.Eventually(patient, func() error {
		if address = regexp.MustCompile(`http://\S+/\w+/`).FindString(dashboard.Output()); address == "" {
			return errors.New("no address: " + dashboard.Output())
		}
		return nil
	})
	chromium, wide := browser.StartIn(t, s.hosts[0].Do), browser.Screen{Width: 1280, Height: 900}
	page := chromium.Open(t, address+"?service=shop_web", wide)

	for name, values := range map[string]struct{ charted, measured float64 }{
		"median":        {s.charted(page, "route-Median", badMinute), times[len(times)/2].Seconds()},
		"requests":      {s.charted(page, "route-Requests", badMinute), float64(len(times))},
		"memory before": {s.charted(page, "service-Memory", goodMinute), goodMemory},
		"memory after":  {s.charted(page, "service-Memory", badMinute), badMemory},
	} {
		t.Logf("%s: %+v", name, values)
		if math.Abs(values.charted/values.measured-1) > 0.2 {
			t.Errorf("%s differs", name)
		}
	}
	if s.charted(page, "route-P95", goodMinute) >= s.charted(page, "route-P95", badMinute) {
		t.Error("the release does not look slower")
	}

	s.awaitPage(page, `events.innerText.includes("Release 2 of shop") && /release 2 running/.test(releases.innerText)`)
	s.awaitPage(page, `lines.innerText.includes("<img src=x> kept 50") && !document.querySelector("img")`)
	page.Eval(`search.value = "KEPT 50"; search.dispatchEvent(new Event("change"))`, nil)
	s.awaitPage(page, `lines.childElementCount == 1`)
	public := chromium.Open(t, "http://127.0.0.1:7947/?service=shop_web", wide)
	s.awaitPage(public, `plots.length > 0 && (await fetch("logs")).status == 404 && !document.body.innerText.includes("kept")`)
	s.takePictures(chromium, address)

	s.hosts[1].Halt()
	s.hosts[0].StopDaemon()
	s.hosts[0].RestartDaemon()
	table := s.minictl("cluster", "stats", "--since", "12h")
	t.Log("\n" + table)
	s.wantMatch(table, `(?s)host2 +[\d.]+% / .*shop_web .*MiB.*shop.internal .*Release 2 of shop`)
}

func (s *shop) takePictures(chromium *browser.Browser, address string) {
	for name, screen := range map[string]browser.Screen{
		"light": {Width: 1280, Height: 900}, "dark": {Width: 1280, Height: 900, Dark: true}, "phone": {Width: 360, Height: 740},
	} {
		for _, service := range []string{"", "shop_web"} {
			page := chromium.Open(s.t, address+"?service="+service, screen)
			s.awaitPage(page, fmt.Sprint("plots.length > 0 && document.documentElement.scrollWidth <= ", screen.Width))
			if *pictures != "" {
				page.Eval(`setZoom([Date.now() / 1000 - 420, Date.now() / 1000]); new Promise(done => setTimeout(done))`, nil)
				s.must(os.WriteFile(filepath.Join(*pictures, name+service+".png"), page.Picture(name+service != "light"), 0o644))
			}
			page.Eval(`logRequest?.abort()`, nil)
		}
	}
}
