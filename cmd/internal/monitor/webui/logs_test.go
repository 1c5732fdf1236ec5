package webui

import (
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/minictl/minictl/testing/browser"
)

func TestFoundLineOpensWithItsSurroundings(t *testing.T) {
	type entry struct{ Time, Replica, Text string }
	found := entry{"2026-01-02T03:04:05.000000006Z", "2@host1", "Error: boom"}
	trace := entry{found.Time, found.Replica, "    at <b>handle</b>"}
	url := listen(t, New(configOf(look(t, shop, 0, nil))), func(w http.ResponseWriter, r *http.Request) {
		query := r.URL.Query()
		_ = json.NewEncoder(w).Encode(found)
		if (entry{query.Get("around"), query.Get("replica"), query.Get("text")}) == found {
			_ = json.NewEncoder(w).Encode(trace)
		}
	})

	p := browser.Start(t).Open(t, url+"?service=shop_web", desktop)
	var got string
	p.Eval(`(async () => {
		document.getElementById("search").value = "boom";
		await followLogs();
		const around = document.querySelector("#lines .around");
		const filled = new Promise((resolve) => new MutationObserver(resolve).observe(around, { childList: true }));
		document.querySelector("#lines summary").click();
		await filled;
		return around.textContent;
	})()`, &got)
	if !strings.Contains(got, found.Text) || !strings.HasSuffix(got, trace.Text) {
		t.Errorf("the lines around it are %q", got)
	}
	wantText(t, p, `followLogs().then(() => "open after a refresh: " + document.querySelector("#lines details").open)`, "true")
}

func TestLogPagesHaveEveryLineOnce(t *testing.T) {
	const total, linesPerWrite = 5000, 7
	start := time.Date(2026, 1, 2, 3, 0, 0, 0, time.UTC)
	url := listen(t, New(configOf(look(t, shop, 0, nil))), func(w http.ResponseWriter, r *http.Request) {
		until, _ := time.Parse(time.RFC3339Nano, r.URL.Query().Get("until"))
		fmt.Fprintln(w, `{"Text": "node host3 is not available", "IsGap": true}`)
		for i := range total {
			if at := start.Add(time.Duration(i/linesPerWrite) * 100 * time.Microsecond); !at.After(until) {
				fmt.Fprintf(w, `{"Time": %q, "Replica": "1@host1", "Text": "%d"}`+"\n", at.Format("2006-01-02T15:04:05.000000000Z"), i)
			}
		}
	})
	p := browser.Start(t).Open(t, url+"?service=shop_web", desktop)
	p.Eval(fmt.Sprintf(`setZoom([%d, %[1]d + 300])`, start.Unix()), nil)

	var all []string
	for _, want := range []string{"There are earlier ones.", "There are earlier ones.", "1008 lines from"} {
		await(p, `shownLogs?.isComplete`)
		wantText(t, p, `document.getElementById("log-pages").innerText`, want, "Lines may be missing: node host3 is not available.")
		var lines []string
		p.Eval(`[...lines.children].map((line) => line.lastChild.data)`, &lines)
		all = append(lines, all...)
		savePicture(t, p, "logs")
		p.Eval(`document.getElementById("earlier-lines").click()`, nil)
	}
	if len(all) != total {
		t.Fatalf("the pages have %d lines", len(all))
	}
	for i, line := range all {
		if line != strconv.Itoa(i) {
			t.Fatalf("line %d is %s", i, line)
		}
	}

	p.Eval(`document.getElementById("later-lines").click()`, nil)
	await(p, `shownLogs?.isComplete`)
	wantText(t, p, `lines.firstChild.innerText`, "1@host1 1008")
}

func TestLiveLogsGetTheLinesOfAHostThatIsBack(t *testing.T) {
	var isBack atomic.Bool
	url := listen(t, New(configOf(look(t, shop, 0, nil))), func(w http.ResponseWriter, r *http.Request) {
		isLive := r.URL.Query().Get("until") == ""
		if !isBack.Load() {
			fmt.Fprintln(w, `{"Text": "node host2 is not available", "IsGap": true}`)
		} else if isLive {
			fmt.Fprintln(w, `{"Time": "2026-01-02T03:04:05.000000006Z", "Replica": "1@host2", "Text": "last words"}`)
		}
		if isLive {
			_ = http.NewResponseController(w).Flush()
			<-r.Context().Done()
		}
	})

	p := browser.Start(t).Open(t, url+"?service=shop_web", desktop)
	await(p, `document.getElementById("log-gaps").innerText.includes("host2")`)
	isBack.Store(true)
	await(p, `lines.innerText.includes("last words") && document.getElementById("log-gaps").innerText === ""`)
}

func TestLoadingLogsAreNotEmpty(t *testing.T) {
	isRead := make(chan struct{})
	url := listen(t, New(configOf(look(t, shop, 0, nil))), func(w http.ResponseWriter, r *http.Request) {
		_ = http.NewResponseController(w).Flush()
		select {
		case <-isRead:
			fmt.Fprintln(w, `{"IsEmpty": true}`)
			_ = http.NewResponseController(w).Flush()
		case <-r.Context().Done():
		}
		<-r.Context().Done()
	})

	p := browser.Start(t).Open(t, url+"?service=shop_web", desktop)
	await(p, `!document.getElementById("log-view").hidden`)
	wantText(t, p, `document.getElementById("log-period").innerText`, "Loading…")
	close(isRead)
	await(p, `document.getElementById("log-period").innerText === "No lines until now."`)
}
