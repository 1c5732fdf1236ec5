// Package channel delivers one message to one URL: a webhook, a chat, a mail server or a heartbeat monitor.
//
// Any part of a URL may be a secret, and a server may repeat the URL in its response. So this package's errors contain
// only fixed text and status codes, and wrap no other error.
package channel

import (
	"context"
	"crypto/tls"
	"errors"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"syscall"
	"time"
	"unicode"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
)

// Timeout bounds an HTTP request, and the login to a mail server.
const Timeout = 15 * time.Second

// mailTimeout is RFC 5321's wait for a server to confirm a mail. A client that gives up earlier sends duplicates.
const mailTimeout = 10 * time.Minute

// TimeoutOf bounds one delivery.
func TimeoutOf(alertType api.AlertType) time.Duration {
	if alertType == api.AlertSMTP {
		return mailTimeout
	}
	return Timeout
}

// Channel is a checked URL with its type.
type Channel struct {
	Type api.AlertType
	Done []int // indexes of the mail recipients that already have the message; from the last api.DeliveryError
	url  *url.URL
}

// Parse checks a URL. If alertType is empty, the URL's scheme and host decide the type.
func Parse(rawURL string, alertType api.AlertType) (Channel, error) {
	u, err := parseURL(rawURL)
	if err != nil {
		return Channel{}, err
	}
	if alertType == "" {
		alertType = detectType(u)
	}

	c := Channel{Type: alertType, url: u}
	return c, c.check()
}

func parseURL(rawURL string) (*url.URL, error) {
	if len(rawURL) > api.MaxAlertURL {
		return nil, apierror.Invalid("invalid URL: it is longer than %d bytes", api.MaxAlertURL)
	}
	if strings.ContainsFunc(rawURL, unicode.IsSpace) {
		return nil, apierror.Invalid("invalid URL: it has a space or several lines; write a space as %%20")
	}

	u, err := url.Parse(rawURL)
	if err != nil || u.Fragment != "" {
		return nil, apierror.Invalid("invalid URL: check its port, and in a password write / ? # %% as %%2F %%3F %%23 %%25")
	}
	isKnownScheme := u.Scheme == "http" || u.Scheme == "https" || isMail(u)
	if !isKnownScheme || u.Hostname() == "" {
		return nil, apierror.Invalid("invalid URL: it must begin with https://, http://, smtp:// or smtps:// and a host")
	}
	return u, nil
}

func isMail(u *url.URL) bool { return u.Scheme == "smtp" || u.Scheme == "smtps" }

func detectType(u *url.URL) api.AlertType {
	if isMail(u) {
		return api.AlertSMTP
	}

	switch strings.ToLower(u.Hostname()) {
	case "hooks.slack.com", "hooks.slack-gov.com":
		return api.AlertSlack
	case "discord.com", "ptb.discord.com", "canary.discord.com", "discordapp.com":
		return api.AlertDiscord
	case "ntfy.sh":
		return api.AlertNtfy
	case "api.telegram.org":
		return api.AlertTelegram
	}
	return api.AlertWebhook
}

// check validates the URL for the channel's type.
func (c Channel) check() error {
	if isMail(c.url) != (c.Type == api.AlertSMTP) {
		return apierror.Invalid("invalid URL: mail needs smtp:// or smtps://, and the other types need https:// or http://")
	}

	switch c.Type {
	case api.AlertWebhook, api.AlertHeartbeat, api.AlertSlack, api.AlertDiscord:
	case api.AlertNtfy:
		if strings.Trim(c.url.Path, "/") == "" {
			return apierror.Invalid("invalid URL for ntfy: use https://HOST/TOPIC")
		}
	case api.AlertTelegram:
		if !strings.HasSuffix(strings.ToLower(c.url.Path), "/sendmessage") || c.url.Query().Get("chat_id") == "" {
			return apierror.Invalid("invalid URL for Telegram: use https://api.telegram.org/botTOKEN/sendMessage?chat_id=CHAT")
		}
	case api.AlertSMTP:
		_, err := newMail(c.url)
		return err
	default:
		return apierror.Invalid("invalid type of alert: use webhook, slack, discord, ntfy, telegram or smtp")
	}
	return nil
}

// Send makes one attempt to deliver a message. It returns nil only if the receiver has accepted the message.
func (c Channel) Send(ctx context.Context, m api.AlertMessage) error {
	ctx, cancel := context.WithTimeout(ctx, TimeoutOf(c.Type))
	defer cancel()

	if c.Type == api.AlertSMTP {
		return c.sendMail(ctx, m)
	}
	return c.sendHTTP(ctx, m)
}

// connectionError says why a connection failed, without the addresses that err names. fallback is the text for any other error.
func connectionError(err error, fallback string) error {
	var errno syscall.Errno
	var netErr net.Error
	switch {
	case errors.As(err, new(*net.DNSError)):
		return errors.New("the server's name cannot be resolved")
	case errors.As(err, new(*tls.CertificateVerificationError)):
		return errors.New("the server's certificate has expired, is for another name, or is from a CA that this host does not trust")
	case errors.As(err, new(tls.RecordHeaderError)), errors.Is(err, http.ErrSchemeMismatch):
		return errors.New("the server does not speak TLS on that port")
	case errors.As(err, &errno):
		return errno
	case errors.As(err, &netErr) && netErr.Timeout():
		return errors.New("the server did not answer in time")
	case errors.Is(err, io.EOF), errors.Is(err, io.ErrUnexpectedEOF):
		return errors.New("the server closed the connection")
	}
	return errors.New(fallback)
}
