package cluster

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/containerd/errdefs"
	"github.com/spf13/cobra"
	"github.com/spf13/pflag"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/routing"
	"github.com/minictl/minictl/cmd/internal/cli/clusterapi"
	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/cmd/internal/cli/dnsrecords"
	"github.com/minictl/minictl/cmd/internal/cli/route"
	"github.com/minictl/minictl/runtime/textfile"
)

// maxEdgeAttempts bounds how often a change of the settings starts over because another came between.
const maxEdgeAttempts = 10

// edgeFlags are those of cluster update that concern routes.
type edgeFlags struct {
	set                           *pflag.FlagSet
	email, directory, ca, serving string
	trust, distrust               []string
	accessLog                     bool
	acme                          *acmeFlags
}

func addEdgeFlags(cmd *cobra.Command) *edgeFlags {
	fs := pflag.NewFlagSet("", pflag.ContinueOnError)
	f := &edgeFlags{set: fs, acme: addACMEFlags(fs)}
	fs.StringVar(&f.email, "acme-email", "", "Email address for ordering the routes' certificates; accepts the CA's terms")
	fs.StringVar(&f.directory, "acme-directory", "", "URL of the CA's ACME directory (default: Let's Encrypt's)")
	fs.StringVar(&f.ca, "acme-ca", "", "File with the root certificate of a private ACME server, in PEM")
	fs.StringSliceVar(&f.trust, "trusted-proxy-add", nil, "Trust X-Forwarded-For and the PROXY protocol from this address or prefix")
	fs.StringSliceVar(&f.distrust, "trusted-proxy-rm", nil, "Stop trusting this address or prefix")
	fs.BoolVar(&f.accessLog, "access-log", false, "Log the requests to routes, for minictl route logs")
	fs.StringVar(&f.serving, "edge-hosts", "", `Hosts that may answer for routes ("all", "managers"); a worker also needs the label `+api.LabelEdge+"=true")
	cmd.Flags().AddFlagSet(fs)

	for _, name := range append(f.acme.names(), "acme-email", "acme-directory", "trusted-proxy-add", "trusted-proxy-rm") {
		_ = cmd.RegisterFlagCompletionFunc(name, complete.None) // fails only for a flag that is missing
	}
	_ = cmd.RegisterFlagCompletionFunc("edge-hosts", cobra.FixedCompletions([]string{"all", "managers"}, cobra.ShellCompDirectiveNoFileComp))
	return f
}

// given reports whether one of the named flags is on the command line, or without names whether any is.
func (f *edgeFlags) given(names ...string) (found bool) {
	f.set.VisitAll(func(flag *pflag.Flag) {
		found = found || flag.Changed && (names == nil || slices.Contains(names, flag.Name))
	})
	return found
}

// run changes the settings, and says what holds now.
func (f *edgeFlags) run(ctx context.Context, cl *clusterapi.Client, c *console.Console) error {
	roots, err := readRoots(f.ca)
	if err != nil {
		return fmt.Errorf("read --acme-ca: %w", err)
	}

	var s api.EdgeSettings
	for range maxEdgeAttempts {
		if s, err = cl.EdgeSettings(ctx); err != nil {
			return err
		}
		if err = f.apply(&s, roots); err != nil {
			return err
		}
		if err = cl.EdgeUpdate(ctx, s); !errdefs.IsConflict(err) {
			break
		}
	}
	if err == nil {
		f.report(c, s)
	}
	return err
}

func (f *edgeFlags) apply(s *api.EdgeSettings, roots string) error {
	isOtherCA := routing.Orders(*s) && f.given("acme-directory") && f.directory != s.ACMEDirectory
	s.ACME = cmp.Or(s.ACME, &api.ACMEOptions{})
	if err := f.acme.apply(s.ACME, isOtherCA); err != nil {
		return err
	}

	if f.given("acme-email") {
		s.ACMEEmail = f.email
	}
	if f.given("acme-directory") {
		s.ACMEDirectory = f.directory
		if f.directory == "" {
			s.ACMECA = "" // it belonged to that
		}
	}
	if f.given("acme-ca") {
		s.ACMECA = roots
	}
	if f.given("access-log") {
		s.AccessLog = f.accessLog
	}

	if f.given("edge-hosts") {
		if s.ManagersOnly = f.serving == "managers"; !s.ManagersOnly && f.serving != "all" {
			return fmt.Errorf("invalid --edge-hosts %q: want all or managers; the node label %s decides for one host", f.serving, api.LabelEdge)
		}
	}
	return f.applyProxies(s)
}

func (f *edgeFlags) applyProxies(s *api.EdgeSettings) error {
	for _, text := range f.distrust {
		p, err := routing.ParseProxy(text)
		if err != nil {
			return err
		}

		i := slices.Index(s.TrustedProxies, p)
		if i < 0 {
			return fmt.Errorf("%s is not in the list of trusted proxies, which has %s", p, cmp.Or(strings.Join(s.TrustedProxies, ", "), "none"))
		}
		s.TrustedProxies = slices.Delete(s.TrustedProxies, i, i+1)
	}

	for _, text := range strings.Fields(strings.Join(f.trust, " ")) {
		p, err := routing.ParseProxy(text)
		if err != nil {
			return err
		}
		if !slices.Contains(s.TrustedProxies, p) {
			s.TrustedProxies = append(s.TrustedProxies, p)
		}
	}
	return nil
}

func (f *edgeFlags) report(c *console.Console, s api.EdgeSettings) {
	if f.given("acme-email", "acme-directory", "acme-ca") {
		fmt.Fprintln(c.Out, describeACME(s))
		if routing.Orders(s) {
			fmt.Fprintln(c.Out, "With this you accept that CA's terms of service"+termsOf(s)+".")
		}
	} else if f.acme.given() {
		fmt.Fprintln(c.Out, describeACME(s))
	}
	if f.given("acme-dns-add", "acme-dns-rm") {
		fmt.Fprintln(c.Out, describeDNS(s))
	}
	if f.given("trusted-proxy-add", "trusted-proxy-rm") {
		fmt.Fprintln(c.Out, describeProxies(s))
	}
	if f.given("access-log") {
		fmt.Fprintln(c.Out, describeLog(s))
	}
	if f.given("edge-hosts") {
		fmt.Fprintln(c.Out, describeHosts(s))
	}

	if f.given("trusted-proxy-add") && slices.ContainsFunc(s.TrustedProxies, func(p string) bool { return strings.HasSuffix(p, "/0") }) {
		c.Warn([]string{"every visitor who reaches a host directly can now claim any address: list only the proxies' own"})
	}
}

func termsOf(s api.EdgeSettings) string {
	if s.ACMEDirectory != "" {
		return ""
	}
	return ": https://letsencrypt.org/repository/"
}

// readRoots returns a file as text. The daemon checks the certificates in it.
func readRoots(file string) (string, error) {
	if file == "" {
		return "", nil
	}
	data, err := textfile.Read(file)
	if err == nil && strings.TrimSpace(string(data)) == "" {
		err = fmt.Errorf("%s is empty", file)
	}
	return string(data), err
}

func describeACME(s api.EdgeSettings) string {
	if !routing.Orders(s) {
		return "No certificate is ordered for public names until: minictl cluster update --acme-email ADDRESS"
	}

	text := "Certificates for public names are ordered from " + cmp.Or(s.ACMEDirectory, "Let's Encrypt")
	if s.ACMEEmail != "" {
		text += ", as " + s.ACMEEmail
	}
	if s.ACME != nil && s.ACME.EABKeyID != "" {
		text += ", for the external account " + s.ACME.EABKeyID
	}
	if s.ACME != nil && s.ACME.Profile != "" {
		text += ", with the profile " + s.ACME.Profile
	}
	return text + "."
}

func describeProxies(s api.EdgeSettings) string {
	return "X-Forwarded-For is believed from " + cmp.Or(strings.Join(s.TrustedProxies, ", "), "nobody") + "."
}

func describeLog(s api.EdgeSettings) string {
	if s.AccessLog {
		return "Requests to routes are logged: see minictl route logs."
	}
	return "Requests to routes are not logged."
}

func describeHosts(s api.EdgeSettings) string {
	if s.ManagersOnly {
		return "Only managers answer for routes, and workers get no private keys."
	}
	return "Managers answer for routes. So do the workers with the label " + api.LabelEdge + "=true, which get the private keys."
}

// writeEdge prints the routes, and those of their settings that are not as in a new cluster.
func writeEdge(c *console.Console, st api.ClusterStatus) {
	var lines []string
	if len(st.Routes) > 0 {
		lines = append(lines, "Routes: "+route.Some(st.Routes)+". See minictl route ls.")
	}

	lines = append(lines, dnsrecords.Summarize(st.DNS)...)

	s := st.Edge
	for _, setting := range []struct {
		set      bool
		describe func(api.EdgeSettings) string
	}{
		{routing.Orders(s), describeACME}, {hasDNSDomains(s), describeDNS},
		{len(s.TrustedProxies) > 0, describeProxies}, {s.AccessLog, describeLog}, {s.ManagersOnly, describeHosts},
	} {
		if setting.set {
			lines = append(lines, setting.describe(s))
		}
	}

	if len(lines) > 0 {
		fmt.Fprintln(c.Out)
		c.Say(strings.Join(lines, "\n"))
	}
}
