package channel

import (
	"errors"
	"fmt"
	"net"
	"net/http"
	"net/http/httptest"
	"net/textproto"
	"strings"
	"testing"
	"time"

	"github.com/minictl/minictl/cmd/internal/api"
)

func TestAnswersAreRead(t *testing.T) {
	for name, c := range map[string]struct {
		status           int
		retryAfter, body string
		want             api.DeliveryError
	}{
		"an unknown check":  {200, "", "OK (not found)", api.DeliveryError{IsPermanent: true}},
		"an ignored ping":   {200, "", "OK (rate limited)", api.DeliveryError{RetryAfter: time.Minute}},
		"a rate limit":      {429, "600", "", api.DeliveryError{RetryAfter: 10 * time.Minute}},
		"a deleted webhook": {404, "", "", api.DeliveryError{IsPermanent: true}},
	} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Retry-After", c.retryAfter)
			w.WriteHeader(c.status)
			fmt.Fprint(w, c.body)
		}))
		got, failed := errors.AsType[*api.DeliveryError](send(t, server.URL, api.AlertHeartbeat, api.AlertMessage{}))
		server.Close()
		if !failed || got.RetryAfter != c.want.RetryAfter || got.IsPermanent != c.want.IsPermanent {
			t.Errorf("%s: %#v", name, got)
		}
	}
}

// serveMail plays a server that demands a full name in the greeting, and defers one mailbox. It returns the mails' headers.
func serveMail(listener net.Listener, deferred string) (headers string) {
	conn, err := listener.Accept()
	if err != nil {
		return ""
	}
	defer conn.Close()

	session := textproto.NewConn(conn)
	for reply := "220 ready"; session.PrintfLine("%s", reply) == nil; {
		line, err := session.ReadLine()
		reply = "250 ok"
		switch {
		case err != nil, line == "QUIT":
			return headers
		case strings.Contains(line, "LO ") && !strings.HasSuffix(line, " example.com"):
			reply = "504 need a full name"
		case strings.Contains(line, deferred):
			reply = "451 later"
		case line == "DATA":
			_ = session.PrintfLine("354 go on")
			text, _ := session.ReadDotBytes()
			headers += string(text)
		}
	}
	return headers
}

func TestDeferredRecipientAloneIsRetried(t *testing.T) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	defer listener.Close()
	c, err := Parse("smtp://"+listener.Addr().String()+"?from=me@example.com&to=a@example.com,b@example.com", "")
	if err != nil {
		t.Fatal(err)
	}

	attempt := func(deferred, wantID string) error {
		headers := make(chan string)
		go func() { headers <- serveMail(listener, deferred) }()
		err := c.Send(t.Context(), api.AlertMessage{ID: "id"})
		if got := <-headers; strings.Count(got, "Message-ID") != 1 || !strings.Contains(got, wantID) {
			t.Errorf("want only %s (%v):\n%s", wantID, err, got)
		}
		return err
	}

	failure, failed := errors.AsType[*api.DeliveryError](attempt("<b@", "<id.0@example.com>"))
	if !failed {
		t.Fatal("a deferred mail counts as delivered")
	}
	c.Done = failure.Done
	if err := attempt("nobody", "<id.1@example.com>"); err != nil {
		t.Error(err)
	}
}
