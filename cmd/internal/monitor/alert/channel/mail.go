package channel

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"net/textproto"
	"net/url"
	"strconv"
	"strings"

	"github.com/wneessen/go-mail"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/cmd/internal/api/untrusted"
)

// newMail returns an empty mail with the addresses in a URL's query.
func newMail(u *url.URL) (*mail.Msg, error) {
	invalid := func(why string) error {
		return apierror.Invalid("invalid URL for mail: %s; use 'smtp://USER:PASSWORD@HOST?from=ADDRESS&to=ADDRESS', in quotes", why)
	}

	query, err := url.ParseQuery(strings.ReplaceAll(u.RawQuery, "+", "%2B")) // as in me+ops@example.com
	if err != nil {
		return nil, invalid("its parameters cannot be read")
	}
	for name := range query {
		if name != "from" && name != "to" {
			return nil, invalid("it has a parameter other than from and to")
		}
	}

	msg := mail.NewMsg(mail.WithNoDefaultUserAgent())
	recipients := strings.Split(strings.Join(query["to"], ","), ",")
	if err := msg.To(recipients...); err != nil {
		return nil, invalid("it lacks a valid address in to")
	}
	if err := msg.From(cmp.Or(query.Get("from"), u.User.Username())); err != nil {
		return nil, invalid("it lacks a valid address in from")
	}
	return msg, nil
}

func sendMail(ctx context.Context, u *url.URL, m api.AlertMessage) error {
	msg, err := newMail(u)
	if err != nil {
		return err
	}
	msg.Subject("[minictl] " + untrusted.Flat(m.Title))
	msg.SetGenHeader("Auto-Submitted", "auto-generated")
	msg.SetBodyString(mail.TypeTextPlain, m.Text+"\n")

	client, err := mail.NewClient(u.Hostname(), mailOptions(ctx, u)...)
	if err != nil {
		return errors.New("the URL's port is invalid")
	}
	if err := client.DialWithContext(ctx); err != nil {
		return mailError(cmp.Or(ctx.Err(), err))
	}
	defer client.Close()

	// Each recipient gets a mail of their own, because go-mail sends to nobody if the server refuses one address.
	var firstErr error
	for _, recipient := range msg.GetTo() {
		msg.ToMailAddress(recipient)
		msg.SetMessageID()
		firstErr = cmp.Or(firstErr, client.Send(msg))
	}

	// A retry for one deleted mailbox would flood the others. A test is not retried, and must reach all.
	if firstErr == nil || msg.IsDelivered() && m.Status != api.AlertStatusTest {
		return nil
	}
	return mailError(cmp.Or(ctx.Err(), firstErr))
}

func mailOptions(ctx context.Context, u *url.URL) []mail.Option {
	port := mailPort(u)
	startsWithTLS := u.Scheme == "smtps" || port == mail.DefaultPortSSL
	options := []mail.Option{mail.WithPort(port), mail.WithDialContextFunc(mailDialer(ctx, startsWithTLS))}

	switch {
	case startsWithTLS:
		options = append(options, mail.WithSSL())
	case u.User != nil:
		options = append(options, mail.WithTLSPolicy(mail.TLSMandatory))
	default:
		// A relay without a login often has a self-signed certificate. Where plain text is accepted, refusing that protects nothing.
		options = append(options, mail.WithTLSPolicy(mail.TLSOpportunistic), mail.WithTLSConfig(&tls.Config{InsecureSkipVerify: true}))
	}

	if u.User != nil {
		password, _ := u.User.Password()
		options = append(options, mail.WithUsername(u.User.Username()), mail.WithPassword(password),
			mail.WithOpportunisticSMTPAuth(mail.SMTPAuthPlain, mail.SMTPAuthLogin))
	}
	return options
}

func mailPort(u *url.URL) int {
	switch {
	case u.Port() != "":
		port, _ := strconv.Atoi(u.Port()) // it consists of digits, and go-mail checks the range
		return port
	case u.Scheme == "smtps":
		return mail.DefaultPortSSL
	case u.User != nil:
		return mail.DefaultPortTLS
	}
	return mail.DefaultPort
}

// mailDialer returns a dialer whose connections are closed when ctx ends. go-mail heeds a context only while it dials, and leaves
// the connection open after a refused login.
func mailDialer(ctx context.Context, startsWithTLS bool) mail.DialContextFunc {
	dial := new(net.Dialer).DialContext
	if startsWithTLS {
		dial = new(tls.Dialer).DialContext
	}

	return func(dialCtx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(dialCtx, network, address)
		if err == nil {
			context.AfterFunc(ctx, func() { _ = conn.Close() })
		}
		return conn, err
	}
}

func mailError(err error) error {
	const badCredentials = 535

	var reply *textproto.Error
	var refusal *mail.SendError
	switch {
	case errors.As(err, &refusal):
		return fmt.Errorf("the mail server answered %d on %s", refusal.ErrorCode(), refusal.Reason)
	case !errors.As(err, &reply):
		return connectionError(err, "the server does not offer SMTP with STARTTLS and a login; a password is never sent unencrypted")
	case reply.Code == badCredentials:
		return errors.New("the mail server refused the user or the password")
	}
	return fmt.Errorf("the mail server answered %d", reply.Code)
}
