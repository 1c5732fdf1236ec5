// Package syslog sends a container's output to a syslog server, with the formats and options of docker's driver.
package syslog

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"os"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/minictl/minictl/runtime/textfile"
)

// Docker's option names.
const (
	optAddress  = "syslog-address"
	optFacility = "syslog-facility"
	optFormat   = "syslog-format"
	optCA       = "syslog-tls-ca-cert"
	optCert     = "syslog-tls-cert"
	optKey      = "syslog-tls-key"
	optSkip     = "syslog-tls-skip-verify"
)

// Options returns the names of all options.
func Options() []string {
	return []string{optAddress, optFacility, optFormat, optCA, optCert, optKey, optSkip}
}

// Severities of RFC 5424, section 6.2.1: of standard error and of standard output.
const (
	severityError = 3
	severityInfo  = 6
)

// An unresponsive server blocks a container's output for ioTimeout. Lines are then dropped for retryDelay.
const (
	ioTimeout  = 5 * time.Second
	retryDelay = 10 * time.Second
)

// Facilities of RFC 5424, section 6.2.1.
const (
	facilityDaemon = 3
	maxFacility    = 23
	facilityShift  = 3 // a priority holds the facility above the bits of the severity
)

// schemeTLS is TCP with TLS.
const schemeTLS = "tcp+tls"

// Config holds the destination and format of messages.
type Config struct {
	network, address string // empty: this host's own syslog
	facility         int
	format           string
	tls              map[string]string
}

// Parse reads the options. It opens nothing.
func Parse(o map[string]string) (c Config, err error) {
	c = Config{facility: facilityDaemon, format: o[optFormat], tls: o}
	if f := o[optFacility]; f != "" {
		if c.facility = slices.Index(facilities(), f); c.facility < 0 {
			if c.facility, err = strconv.Atoi(f); err != nil || c.facility < 0 || c.facility > maxFacility {
				return c, fmt.Errorf("invalid syslog facility %q: want one of %s, or 0 to 23", f, strings.Join(facilities(), ", "))
			}
		}
	}
	if !slices.Contains([]string{"", "rfc3164", "rfc5424", "rfc5424micro"}, c.format) {
		return c, fmt.Errorf("invalid syslog format %q: want rfc3164, rfc5424 or rfc5424micro", c.format)
	}
	if o[optAddress] == "" {
		return c, nil
	}

	u, err := url.Parse(o[optAddress])
	if err != nil {
		return c, fmt.Errorf("%s: %w", optAddress, err)
	}

	c.network, c.address = u.Scheme, u.Host
	switch u.Scheme {
	case "unix", "unixgram":
		c.address = u.Path
	case "udp", "tcp", schemeTLS:
		if u.Hostname() == "" {
			return c, fmt.Errorf("%s %q names no host", optAddress, o[optAddress])
		}
		c.address = net.JoinHostPort(u.Hostname(), cmp.Or(u.Port(), "514"))
	default:
		return c, fmt.Errorf("%s: unsupported scheme: '%s': want udp, tcp, tcp+tls, unix or unixgram", optAddress, u.Scheme)
	}
	return c, nil
}

// facilities are in the order of their numbers.
func facilities() []string {
	return []string{
		"kern", "user", "mail", "daemon", "auth", "syslog", "lpr", "news", "uucp", "cron", "authpriv", "ftp",
		"ntp", "security", "console", "solaris-cron", "local0", "local1", "local2", "local3", "local4", "local5", "local6", "local7",
	}
}

// Writer sends messages to one server, and reconnects after failures. It is not safe for concurrent use.
type Writer struct {
	c         Config
	tag, host string
	tls       *tls.Config
	conn      net.Conn
	lastErr   error     // why the last message failed
	retryAt   time.Time // when to reconnect
}

// Dial connects.
func Dial(c Config, tag string) (*Writer, error) {
	w := &Writer{c: c, tag: tag}
	var err error
	if w.host, err = os.Hostname(); err != nil {
		return nil, err
	}
	if c.network == schemeTLS {
		if w.tls, err = tlsConfig(c.tls); err != nil {
			return nil, err
		}
	}
	return w, w.connect()
}

func tlsConfig(o map[string]string) (*tls.Config, error) {
	_, skip := o[optSkip] // whatever its value is, as with docker
	t := &tls.Config{MinVersion: tls.VersionTLS12, InsecureSkipVerify: skip}
	if ca := o[optCA]; ca != "" {
		t.RootCAs = x509.NewCertPool()
		if err := textfile.Authorities(ca, t.RootCAs); err != nil {
			return nil, fmt.Errorf("%s: %w", optCA, err)
		}
	}

	if o[optCert] != "" || o[optKey] != "" {
		own, err := textfile.KeyPair(o[optCert], o[optKey])
		if err != nil {
			return nil, fmt.Errorf("%s, %s: %w", optCert, optKey, err)
		}
		t.Certificates = []tls.Certificate{own}
	}
	return t, nil
}

func (w *Writer) connect() (err error) {
	d := &net.Dialer{Timeout: ioTimeout}
	switch w.c.network {
	case "":
		for _, path := range []string{"/dev/log", "/var/run/syslog", "/var/run/log"} {
			for _, network := range []string{"unixgram", "unix"} {
				if w.conn, err = d.Dial(network, path); err == nil {
					return nil
				}
			}
		}
		return errors.New("there is no syslog on this host: install one, or name a server with " + optAddress)
	case schemeTLS:
		w.conn, err = tls.DialWithDialer(d, "tcp", w.c.address, w.tls)
	default:
		w.conn, err = d.Dial(w.c.network, w.c.address)
	}
	if err != nil {
		w.conn = nil // avoid a typed nil
		return fmt.Errorf("reach syslog: %w", err)
	}
	return nil
}

// Send sends one line. While the server is unreachable, it drops the line and returns the cause.
func (w *Writer) Send(at time.Time, fromStderr, _ bool, line []byte) error {
	if w.lastErr != nil && at.Before(w.retryAt) {
		return w.lastErr
	}
	text := []byte(w.message(at, fromStderr, strings.TrimSuffix(string(line), "\n")))

	w.lastErr = nil
	for range 2 { // a connection closed by the server is detected only by writing to it
		if w.conn == nil {
			if w.lastErr = w.connect(); w.lastErr != nil {
				break
			}
		}
		w.lastErr = errors.Join(w.conn.SetWriteDeadline(time.Now().Add(ioTimeout)))
		if w.lastErr == nil {
			_, w.lastErr = w.conn.Write(text)
		}
		if w.lastErr == nil {
			return nil
		}
		_ = w.conn.Close()
		w.conn = nil
	}

	w.retryAt = at.Add(retryDelay)
	return w.lastErr
}

// message formats a line exactly as docker's driver does.
func (w *Writer) message(at time.Time, fromStderr bool, line string) string {
	priority, pid := w.c.facility<<facilityShift|severityInfo, os.Getpid()
	if fromStderr {
		priority = w.c.facility<<facilityShift | severityError
	}

	var out string
	switch w.c.format {
	case "":
		out = fmt.Sprintf("<%d>%s %s[%d]: %s\n", priority, at.Format(time.Stamp), w.tag, pid, line)
	case "rfc3164":
		out = fmt.Sprintf("<%d>%s %s %s[%d]: %s\n", priority, at.Format(time.Stamp), w.host, w.tag, pid, line)
	default:
		stamp := at.Format(time.RFC3339)
		if w.c.format == "rfc5424micro" {
			stamp = at.Format("2006-01-02T15:04:05.000000Z07:00")
		}
		out = fmt.Sprintf("<%d>1 %s %s %s %d %s - %s\n", priority, stamp, w.host, w.tag, pid, w.tag, line)
		if w.c.network == schemeTLS { // RFC 5425, section 4.3
			out = fmt.Sprintf("%d %s", len(out), out)
		}
	}
	return out
}

// Close ends the connection.
func (w *Writer) Close() error {
	if w.conn == nil {
		return nil
	}
	return w.conn.Close()
}
