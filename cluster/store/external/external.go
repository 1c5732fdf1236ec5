// Package external opens the store that an address such as
// etcd://192.168.1.20:2379/minictl names.
package external

import (
	"cmp"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/cluster/store/consul"
	"github.com/minictl/minictl/cluster/store/etcd"
	"github.com/minictl/minictl/cluster/store/journal"
	"github.com/minictl/minictl/cluster/store/zk"
	"github.com/minictl/minictl/runtime/textfile"
)

// Schemes of addresses.
const (
	Etcd   = "etcd"
	Consul = "consul"
	ZK     = "zk"
)

// defaultPrefix is where the keys are if the address has no path.
const defaultPrefix = "minictl"

// Spec is a parsed store address.
type Spec struct {
	Scheme string
	journal.Address
}

// Remote is a connection to the store that must be closed.
type Remote interface {
	journal.Remote
	Close() error
}

// Parse reads SCHEME://[USER:PASSWORD@]HOST[:PORT][,HOST[:PORT]]...[/PATH] and
// options of dockerd's names: kv.cacertfile, kv.certfile, kv.keyfile (PEM
// files; any of them means TLS) and kv.path, another way to say PATH. Consul's
// access lists want a token: kv.token, or what stands alone before the @.
func Parse(address string, options map[string]string) (Spec, error) {
	scheme, rest, ok := strings.Cut(address, "://")
	port := map[string]string{Etcd: "2379", Consul: "8500", ZK: "2181"}[scheme]
	if !ok || port == "" {
		return Spec{}, invalid("%q: want etcd://HOST:PORT[/PATH], consul:// or zk://", redact(address))
	}

	s := Spec{Scheme: scheme}
	authority, path, _ := strings.Cut(rest, "/")
	if strings.Contains(path, "@") { // the errors below would show parts of the password
		return Spec{}, invalid("%q: write a / in the user name or password as %%2F", redact(address))
	}
	if i := strings.LastIndex(authority, "@"); i >= 0 {
		var err error
		if s.User, s.Password, err = userOf(authority[:i]); err != nil {
			return Spec{}, err
		}
		authority = authority[i+1:]
	}

	for host := range strings.SplitSeq(authority, ",") {
		host, err := hostPort(host, port)
		if err != nil {
			return Spec{}, err
		}
		s.Hosts = append(s.Hosts, host)
	}

	if err := s.setPrefix(path, options["kv.path"]); err != nil {
		return Spec{}, err
	}
	if err := s.setToken(options["kv.token"]); err != nil {
		return Spec{}, err
	}
	return s, s.setTLS(options)
}

func (s *Spec) setToken(option string) error {
	if option != "" && s.Scheme != Consul {
		return invalid("option kv.token is Consul's; for %s there is %s://USER:PASSWORD@HOST", s.Scheme, s.Scheme)
	}
	if s.Scheme == Consul && s.Password == "" { // consul://TOKEN@HOST
		s.User, s.Token = "", s.User
	}
	s.Token = cmp.Or(option, s.Token)
	return nil
}

func invalid(format string, a ...any) error {
	return fmt.Errorf("cluster store "+format+": %w", append(a, errdefs.ErrInvalidArgument)...)
}

// redact hides a password in an address that could not be read.
func redact(address string) string {
	if i := strings.LastIndex(address, "@"); i >= 0 {
		return "...@" + address[i+1:]
	}
	return address
}

func userOf(info string) (user, password string, err error) {
	u, p, _ := strings.Cut(info, ":")
	user, err = url.PathUnescape(u)
	if err == nil {
		password, err = url.PathUnescape(p)
	}
	if err != nil || user == "" {
		return "", "", invalid("address: what stands before the @ is not USER:PASSWORD; write %%40 for an @ and the like")
	}
	return user, password, nil
}

// hostPort validates s and returns it as HOST:PORT, with port as the default. Only an IPv6 host may contain colons.
func hostPort(s, port string) (string, error) {
	host, given, err := net.SplitHostPort(s)
	if err != nil {
		host, given = strings.Trim(s, "[]"), port
	}
	if n, err := strconv.ParseUint(given, 10, 16); err != nil || n == 0 || host == "" || strings.ContainsAny(host, "/@ \t\n[]") ||
		strings.Contains(host, ":") && net.ParseIP(host) == nil {
		return "", invalid("address: %q is not HOST:PORT", s)
	}
	return net.JoinHostPort(host, given), nil
}

func (s *Spec) setPrefix(path, option string) error {
	path, option = strings.Trim(path, "/"), strings.Trim(option, "/")
	if path != "" && option != "" && path != option {
		return invalid("address has the path %s, and kv.path is %s: leave one out", path, option)
	}
	s.Prefix = cmp.Or(path, option, defaultPrefix)
	for name := range strings.SplitSeq(s.Prefix, "/") {
		plain := !strings.ContainsFunc(name, func(r rune) bool {
			return !(r >= 'a' && r <= 'z' || r >= 'A' && r <= 'Z' || r >= '0' && r <= '9' || strings.ContainsRune("-_.", r))
		})
		if name == "" || name == "." || name == ".." || !plain {
			return invalid("path %q: want names of letters, digits, - _ . between slashes", s.Prefix)
		}
	}
	return nil
}

// setTLS loads the certificates that the options name. It also rejects unknown options of any kind.
func (s *Spec) setTLS(options map[string]string) error {
	ca, cert, key := options["kv.cacertfile"], options["kv.certfile"], options["kv.keyfile"]
	for name := range options {
		if !slices.Contains([]string{"kv.cacertfile", "kv.certfile", "kv.keyfile", "kv.path", "kv.token"}, name) {
			return invalid("option %s is not supported: there are kv.cacertfile, kv.certfile, kv.keyfile, kv.path and kv.token", name)
		}
	}
	if (cert == "") != (key == "") {
		return invalid("options kv.certfile and kv.keyfile go together")
	}

	if ca == "" && cert == "" {
		return nil
	}

	s.TLS = &tls.Config{MinVersion: tls.VersionTLS12}
	if ca != "" {
		s.TLS.RootCAs = x509.NewCertPool()
		if err := textfile.Authorities(ca, s.TLS.RootCAs); err != nil {
			return fmt.Errorf("cluster store option kv.cacertfile: %w", err)
		}
	}

	if cert != "" {
		pair, err := textfile.KeyPair(cert, key)
		if err != nil {
			return fmt.Errorf("cluster store options kv.certfile, kv.keyfile: %w", err)
		}
		s.TLS.Certificates = []tls.Certificate{pair}
	}
	return nil
}

// String returns the address without credentials.
func (s Spec) String() string {
	return s.Scheme + "://" + strings.Join(s.Hosts, ",") + "/" + s.Prefix
}

// Dial makes a connection; it does not wait for an answer.
func (s Spec) Dial() (Remote, error) {
	switch s.Scheme {
	case Etcd:
		return etcd.New(s.Address), nil
	case Consul:
		return consul.New(s.Address)
	case ZK:
		return zk.New(s.Address), nil
	}
	return nil, errors.New("no such store: " + s.Scheme)
}
