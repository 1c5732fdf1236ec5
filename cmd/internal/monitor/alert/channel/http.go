package channel

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"html"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

// maxText is the length of a chat message in bytes. Discord has the lowest limit: 2,000 characters, including the markup.
const maxText = 1900

func (c Channel) sendHTTP(ctx context.Context, m api.AlertMessage) error {
	req, err := c.newRequest(m)
	if err != nil {
		return errors.New("no request can be made from the URL")
	}
	req.Header.Set("User-Agent", "minictl")

	client := http.Client{
		Transport: &http.Transport{Proxy: http.ProxyFromEnvironment, DisableKeepAlives: true},
		// A redirect would turn the POST into a GET, perhaps of a login page. Its 200 would look like a delivery.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
	}
	resp, err := client.Do(req.WithContext(ctx))
	if err != nil {
		return connectionError(err, "the server gave no valid HTTP answer")
	}
	defer resp.Body.Close()

	if resp.StatusCode/100 != 2 {
		text := fmt.Sprintf("the server answered %d %s%s", resp.StatusCode, http.StatusText(resp.StatusCode), c.statusHint(resp.StatusCode))
		return &api.DeliveryError{Text: text, RetryAfter: retryAfter(resp), IsPermanent: slices.Contains(permanentStatuses, resp.StatusCode)}
	}

	// The heartbeat monitor Healthchecks.io responds with 200 even if it ignores a request. Only the body differs.
	const maxBodyBytes = 32
	body, _ := io.ReadAll(io.LimitReader(resp.Body, maxBodyBytes))
	switch string(bytes.TrimSpace(body)) {
	case "OK (not found)":
		return &api.DeliveryError{Text: "the monitor has no check with this URL", IsPermanent: true}
	case "OK (rate limited)":
		return &api.DeliveryError{Text: "the monitor has ignored the request, because it gets too many", RetryAfter: time.Minute}
	}
	return nil
}

// permanentStatuses usually mean that a webhook or its token was deleted.
var permanentStatuses = []int{http.StatusUnauthorized, http.StatusForbidden, http.StatusNotFound, http.StatusGone}

const maxRetryAfter = 24 * time.Hour

// retryAfter returns the minimum delay before the next request. Retry-After holds either seconds or a date.
func retryAfter(resp *http.Response) time.Duration {
	header := resp.Header.Get("Retry-After")
	if pause, err := time.ParseDuration(header + "s"); err == nil {
		return min(pause, maxRetryAfter)
	}
	if at, err := http.ParseTime(header); err == nil {
		return min(time.Until(at), maxRetryAfter)
	}
	if resp.StatusCode == http.StatusTooManyRequests {
		return time.Minute
	}
	return 0
}

func (c Channel) statusHint(status int) string {
	switch {
	case status/100 == 3:
		return "; use the URL that it redirects to"
	case c.Type == api.AlertTelegram && (status == http.StatusBadRequest || status == http.StatusForbidden):
		return "; check chat_id, and that the bot is in that chat"
	}
	return ""
}

func (c Channel) newRequest(m api.AlertMessage) (*http.Request, error) {
	switch c.Type {
	case api.AlertHeartbeat:
		return http.NewRequest(http.MethodGet, c.url.String(), nil)
	case api.AlertSlack:
		return slackRequest(*c.url, m)
	case api.AlertDiscord:
		return discordRequest(*c.url, m)
	case api.AlertNtfy:
		return ntfyRequest(*c.url, m)
	case api.AlertTelegram:
		return telegramRequest(*c.url, m)
	}
	return postJSON(*c.url, m)
}

func slackRequest(u url.URL, m api.AlertMessage) (*http.Request, error) {
	var body struct {
		Text string `json:"text"`
	}
	// Slack reads <!channel> and links even in a code block. It decodes only these three entities.
	body.Text = strings.NewReplacer("&", "&amp;", "<", "&lt;", ">", "&gt;").Replace(codeBlock(m.Text))
	return postJSON(u, body)
}

func discordRequest(u url.URL, m api.AlertMessage) (*http.Request, error) {
	var body struct {
		Content         string `json:"content"`
		AllowedMentions struct {
			Parse []string `json:"parse"`
		} `json:"allowed_mentions"`
	}
	body.Content = codeBlock(m.Text)
	body.AllowedMentions.Parse = []string{} // an empty list disables mentions such as @everyone

	query := u.Query()
	query.Set("wait", "true") // otherwise Discord reports success for a message that it then drops
	u.RawQuery = query.Encode()
	return postJSON(u, body)
}

func ntfyRequest(u url.URL, m api.AlertMessage) (*http.Request, error) {
	query := u.Query()
	query.Set("title", m.Title)
	hasError := slices.ContainsFunc(m.Started, func(p api.ProblemRecord) bool { return p.Severity == api.SeverityError })
	if hasError && !query.Has("priority") {
		query.Set("priority", "high")
	}
	u.RawQuery = query.Encode()
	return post(u, "text/plain; charset=utf-8", []byte(shorten(m.Text)))
}

func telegramRequest(u url.URL, m api.AlertMessage) (*http.Request, error) {
	form := u.Query()
	u.RawQuery = ""
	// Outside <pre>, Telegram would turn @names into mentions and /paths into commands.
	form.Set("text", "<pre>"+html.EscapeString(shorten(m.Text))+"</pre>")
	form.Set("parse_mode", "HTML")
	return post(u, "application/x-www-form-urlencoded", []byte(form.Encode()))
}

// codeBlock puts text into a Markdown code block that the text cannot close.
func codeBlock(text string) string {
	return "```\n" + strings.ReplaceAll(shorten(text), "``", "''") + "\n```"
}

// shorten cuts text to maxText. It keeps whole lines, because half of a command may do something else.
func shorten(text string) string {
	const rest = "For the rest:\n    minictl cluster status"
	if len(text) <= maxText {
		return text
	}
	lastNewline := strings.LastIndexByte(text[:maxText-len(rest)], '\n')
	return text[:lastNewline+1] + rest
}

func postJSON[T any](u url.URL, value T) (*http.Request, error) {
	body, err := json.Marshal(value)
	if err != nil {
		return nil, err
	}
	return post(u, "application/json", body)
}

func post(u url.URL, contentType string, body []byte) (*http.Request, error) {
	req, err := http.NewRequest(http.MethodPost, u.String(), bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", contentType)
	return req, nil
}
