package channel

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
)

// parseCases gives each URL's type, or a part of its error.
var parseCases = map[string]string{
	"https://hooks.example.com/SECRET":                               "webhook",
	"https://hooks.slack.com.example.com/SECRET":                     "webhook",
	"HTTPS://Hooks.Slack.com/services/T/B/SECRET":                    "slack",
	"https://discord.com/api/webhooks/1/SECRET":                      "discord",
	"https://ntfy.sh/SECRET":                                         "ntfy",
	"https://api.telegram.org/bot1:SECRET/sendMessage?chat_id=-1":    "telegram",
	"smtp://me@example.com:SECRET@example.com?to=a+b@example.com":    "smtp",
	"smtps://example.com?from=a@example.com&to=b@example.com,c@d.eu": "smtp",
	"https://ntfy.sh/":                                               "use https://HOST/TOPIC",
	"https://api.telegram.org/bot1:SECRET":                           "for Telegram",
	"smtp://me:SECRET@example.com?to=a@example.com":                  "address in from",
	"smtp://example.com?from=a@example.com":                          "address in to",
	"smtp://example.com?from=a@b.eu&to=a@b.eu%0d%0aBcc:SECRET@b.eu":  "address in to",
	"smtp://example.com?SECRET=1":                                    "other than from and to",
	"smtp://me:SECRET/x@example.com":                                 "in a password",
	"slack://SECRET":                                                 "must begin with",
	"example.com/SECRET":                                             "must begin with",
	"https://example.com/SECRET\nhttps://example.com":                "several lines",
}

func TestParse(t *testing.T) {
	for rawURL, want := range parseCases {
		c, err := Parse(rawURL, "")
		isRight := err == nil && string(c.Type) == want
		if strings.Contains(want, " ") {
			isRight = strings.Contains(fmt.Sprint(err), want)
		}
		if !isRight {
			t.Errorf("%q: %q, %v; want %s", rawURL, c.Type, err, want)
		}
	}
}

func FuzzParse(f *testing.F) {
	for rawURL := range parseCases {
		f.Add(rawURL)
	}
	f.Fuzz(func(t *testing.T, rawURL string) {
		if _, err := Parse(rawURL, ""); strings.Contains(fmt.Sprint(err), "SECRET") {
			t.Errorf("the error repeats the URL: %v", err)
		}
	})
}

func send(t *testing.T, rawURL string, alertType api.AlertType, m api.AlertMessage) error {
	t.Helper()
	c, err := Parse(rawURL, alertType)
	if err != nil {
		t.Fatal(err)
	}
	return c.Send(t.Context(), m)
}

func TestNamesStayText(t *testing.T) {
	requests := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		_, password, _ := r.BasicAuth()
		readable := strings.NewReplacer(`\u0026`, "&", `\u003c`, "<", `\u003e`, ">").Replace(string(body))
		requests <- strings.Join([]string{r.Method, password, r.URL.RawQuery, r.Header.Get("Content-Type"), readable}, "|")
	}))
	defer server.Close()

	m := api.AlertMessage{Title: "a&b\r\nX: y", Text: "``` @everyone <!here> &", Started: []api.ProblemRecord{{Severity: api.SeverityError}}}
	for alertType, want := range map[api.AlertType]string{
		api.AlertHeartbeat: "GET|token|chat_id=1||",
		api.AlertSlack:     "POST|token|chat_id=1|application/json|{\"text\":\"```\\n''` @everyone &lt;!here&gt; &amp;\\n```\"}",
		api.AlertDiscord: "POST|token|chat_id=1&wait=true|application/json|" +
			"{\"content\":\"```\\n''` @everyone <!here> &\\n```\",\"allowed_mentions\":{\"parse\":[]}}",
		api.AlertNtfy: "POST|token|chat_id=1&priority=high&title=a%26b%0D%0AX%3A+y|text/plain; charset=utf-8|" + m.Text,
		api.AlertTelegram: "POST|token||application/x-www-form-urlencoded|chat_id=1&parse_mode=HTML&text=" +
			url.QueryEscape("<pre>``` @everyone &lt;!here&gt; &amp;</pre>"),
	} {
		if err := send(t, "http://:token@"+server.Listener.Addr().String()+"/sendMessage?chat_id=1", alertType, m); err != nil {
			t.Fatal(err)
		}
		if got := <-requests; got != want {
			t.Errorf("%s:\n got %s\nwant %s", alertType, got, want)
		}
	}
}

func TestLongTextKeepsWholeLines(t *testing.T) {
	got := codeBlock(strings.Repeat("minictl node rm hôte12\n", 500))
	if len(got) > 2000 || !strings.Contains(got, "hôte12\nFor the rest") {
		t.Errorf("%d bytes: %s", len(got), got)
	}
}

func TestErrorsHoldNoPartOfTheURL(t *testing.T) {
	handler := http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch r.URL.Path {
		case "/login":
		case "/moved/SECRET":
			http.Redirect(w, r, "/login", http.StatusFound)
		default:
			http.Error(w, "cannot POST "+r.URL.Path, http.StatusNotFound)
		}
	})
	plain, secure, closed := httptest.NewServer(handler), httptest.NewTLSServer(handler), httptest.NewServer(handler)
	defer plain.Close()
	defer secure.Close()
	closed.Close()

	mailAt := func(s *httptest.Server) string {
		return "smtps://me@example.com:SECRET@" + s.Listener.Addr().String() + "?to=SECRET@example.com"
	}
	for rawURL, want := range map[string]string{
		plain.URL + "/SECRET":       "404 Not Found",
		plain.URL + "/moved/SECRET": "redirects",
		secure.URL + "/SECRET":      "certificate",
		closed.URL + "/SECRET":      "connection refused",
		mailAt(plain):               "does not speak TLS",
		mailAt(secure):              "certificate",
	} {
		got := fmt.Sprint(send(t, rawURL, "", api.AlertMessage{}))
		if !strings.Contains(got, want) || strings.Contains(got, "SECRET") || strings.Contains(got, "127.0.0.1") {
			t.Errorf("%s: %s, want %s", rawURL, got, want)
		}
	}
}
