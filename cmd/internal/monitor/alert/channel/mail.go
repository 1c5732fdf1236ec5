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
	"slices"
	"strconv"
	"strings"
	"time"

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

func (c Channel) sendMail(ctx context.Context, m api.AlertMessage) error {
	msg, err := newMail(c.url)
	if err != nil {
		return err
	}
	msg.Subject("[minictl] " + untrusted.Flat(m.Title))
	msg.SetGenHeader("Auto-Submitted", "auto-generated")
	msg.SetBodyString(mail.TypeTextPlain, m.Text+"\n")

	ctx, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	options := append(mailOptions(ctx, c.url), mail.WithHELO(senderDomain(msg)), mail.WithTimeout(mailTimeout))
	client, err := mail.NewClient(c.url.Hostname(), options...)
	if err != nil {
		return errors.New("the URL's port is invalid")
	}

	loginTimer := time.AfterFunc(Timeout, func() { cancel(context.DeadlineExceeded) })
	err = client.DialWithContext(ctx)
	loginTimer.Stop()
	if err != nil {
		return mailError(cmp.Or(context.Cause(ctx), err))
	}
	defer client.Close()
	return c.sendToEach(ctx, client, msg, m)
}

// senderDomain returns the domain of the From address. It replaces this host's fully qualified name, which mail servers
// require and most hosts lack.
func senderDomain(msg *mail.Msg) string {
	address := msg.GetFrom()[0].Address
	return address[strings.LastIndexByte(address, '@')+1:]
}

// sendToEach gives each recipient a mail of their own, because go-mail sends to nobody if the server refuses one address.
func (c Channel) sendToEach(ctx context.Context, client *mail.Client, msg *mail.Msg, m api.AlertMessage) error {
	const firstPermanentCode = 500

	done := slices.Clone(c.Done)
	var temporary, permanent error
	for i, recipient := range msg.GetTo() {
		if slices.Contains(done, i) {
			continue
		}
		msg.ToMailAddress(recipient)
		// A retry has the same Message-ID, so that mailboxes drop duplicates.
		msg.SetMessageIDWithValue(fmt.Sprintf("%s.%d@%s", m.ID, i, senderDomain(msg)))

		err := client.Send(msg)
		refusal, isRefusal := errors.AsType[*mail.SendError](err)
		switch {
		case err == nil, isRefusal && refusal.Reason == mail.ErrSMTPReset: // RSET comes after the mail was accepted
			done = append(done, i)
		case isRefusal && refusal.ErrorCode() >= firstPermanentCode:
			permanent = err
		default:
			temporary = err
		}
	}

	// One deleted mailbox must not block later messages to the other recipients. A test message must reach them all.
	if len(done) > 0 && m.Status != api.AlertStatusTest {
		permanent = nil
	}
	if temporary == nil && permanent == nil {
		return nil
	}
	return &api.DeliveryError{Text: mailError(cmp.Or(ctx.Err(), temporary, permanent)).Error(), Done: done, IsPermanent: temporary == nil}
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
		// A relay without a login often has a self-signed certificate. Verifying it would protect nothing, because this
		// policy accepts plain text too.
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

// mailError describes an SMTP failure by its status codes. It omits the server's text, which may contain secrets.
func mailError(err error) error {
	const badCredentials = 535

	var reply *textproto.Error
	var refusal *mail.SendError
	switch {
	case errors.As(err, &refusal):
		codes := strings.TrimSpace(fmt.Sprint(refusal.ErrorCode(), " ", refusal.EnhancedStatusCode()))
		return fmt.Errorf("the mail server answered %s on %s", codes, refusal.Reason)
	case !errors.As(err, &reply):
		return connectionError(err, "the server does not offer SMTP with STARTTLS and a login; a password is never sent unencrypted")
	case reply.Code == badCredentials:
		return errors.New("the mail server refused the user or the password")
	}
	return fmt.Errorf("the mail server answered %d", reply.Code)
}
