package container

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/netip"
	"os"
	"slices"
	"strconv"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/spf13/cobra"

	"github.com/minictl/minictl/cmd/internal/cli/complete"
	"github.com/minictl/minictl/cmd/internal/cli/console"
	"github.com/minictl/minictl/runtime/wait"
)

// wsaAddressInUse is WSAEADDRINUSE, which Windows returns instead of EADDRINUSE.
const wsaAddressInUse = syscall.Errno(10048)

// localhost stands for the loopback addresses of both families.
const localhost = "localhost"

func newForwardCommand(c *console.Console) *cobra.Command {
	var addresses []string
	cmd := &cobra.Command{
		Use:   "port-forward [OPTIONS] SERVICE[.REPLICA]|CONTAINER [[ADDRESS:]LOCAL:]PORT...",
		Short: "Forward local ports to a service or a container, on whichever host it runs",
		Long: "Forward TCP ports of this machine to a replica of a service, or to a container, until interrupted. Connections travel\n" +
			"through the API, so no port opens on a host. After an update or a move, new connections reach the new replica.",
		Example: `  minictl port-forward shop_db 5432
  minictl port-forward shop_web 8080:80 :9090    # the second on a free port`,
		Args:                  console.AtLeast(2),
		ValidArgsFunction:     complete.First(1, completeTargets(c)),
		DisableFlagsInUseLine: true,
		RunE: func(cmd *cobra.Command, args []string) error {
			return runForward(cmd.Context(), c, args[0], args[1:], addresses)
		},
	}

	cmd.Flags().StringSliceVar(&addresses, "address", []string{localhost}, "Addresses to listen on: IP addresses, or localhost")
	return cmd
}

func completeTargets(c *console.Console) complete.Func {
	return func(cmd *cobra.Command, args []string, prefix string) ([]string, cobra.ShellCompDirective) {
		if names, directive := complete.Replicas(c)(cmd, args, prefix); len(names) > 0 {
			return names, directive
		}
		return complete.Containers(c, false)(cmd, args, prefix)
	}
}

func runForward(ctx context.Context, c *console.Console, ref string, specs, addresses []string) error {
	var all []*forwarding
	for _, spec := range specs {
		f, err := parseForwarding(spec, addresses)
		if err != nil {
			return err
		}
		all = append(all, f)
	}

	to, err := findTarget(ctx, c, ref)
	if err != nil {
		return err
	}
	defer to.close()

	var running sync.WaitGroup
	defer running.Wait()
	for _, f := range all {
		defer f.close()
		if err := f.listen(ctx); err != nil {
			return err
		}
	}

	for _, f := range all {
		for _, l := range f.listeners {
			fmt.Fprintf(c.Out, "Forwarding from %s -> %d\n", l.Addr(), f.remote)
			running.Go(func() { accept(ctx, l, func(conn *net.TCPConn) { to.carry(ctx, conn, f.remote) }) })
		}
	}

	<-ctx.Done()
	return ctx.Err()
}

// acceptPause is the wait after a failed accept, as for want of file descriptors.
const acceptPause = 100 * time.Millisecond

// accept serves l until it is closed.
func accept(ctx context.Context, l *net.TCPListener, serve func(*net.TCPConn)) {
	var conns sync.WaitGroup
	defer conns.Wait()

	for {
		conn, err := l.AcceptTCP()
		if err == nil {
			conns.Go(func() { serve(conn) })
		} else if errors.Is(err, net.ErrClosed) || !wait.Sleep(ctx, acceptPause) {
			return
		}
	}
}

// forwarding is one port of the command line.
type forwarding struct {
	addrs         []netip.Addr
	optional      netip.Addr // one of addrs that this machine may lack
	local, remote uint16     // local is 0 for any
	listeners     []*net.TCPListener
}

// parseForwarding reads [[ADDRESS:]LOCAL:]PORT. addresses apply if it has none.
func parseForwarding(spec string, addresses []string) (*forwarding, error) {
	invalid := func(why string) error { return fmt.Errorf("invalid port %q: %s", spec, why) }

	text := strings.TrimSuffix(spec, "/tcp")
	if strings.Contains(text, "/") {
		return nil, invalid("only TCP can be forwarded")
	}

	local, remote := text, text
	if i := strings.LastIndex(text, ":"); i >= 0 {
		local, remote = text[:i], text[i+1:]
	}
	if i := strings.LastIndex(local, ":"); i >= 0 {
		addresses, local = []string{strings.Trim(local[:i], "[]")}, local[i+1:]
	}

	from, fromErr := strconv.ParseUint(cmp.Or(local, "0"), 10, 16)
	to, toErr := strconv.ParseUint(remote, 10, 16)
	if fromErr != nil || toErr != nil || to == 0 {
		return nil, invalid("want [[ADDRESS:]LOCAL:]PORT with numbers up to 65535, such as 5432 or 15432:5432")
	}

	f := &forwarding{local: uint16(from), remote: uint16(to)}
	for _, text := range addresses {
		a, err := netip.ParseAddr(text)
		switch {
		case text == localhost:
			f.optional = netip.IPv6Loopback()
			f.addrs = append(f.addrs, netip.AddrFrom4([4]byte{127, 0, 0, 1}), f.optional)
		case err != nil:
			return nil, fmt.Errorf("invalid address %q: want an IP address of this machine, or localhost", text)
		default:
			f.addrs = append(f.addrs, a.Unmap())
		}
	}

	slices.SortFunc(f.addrs, netip.Addr.Compare)
	if f.addrs = slices.Compact(f.addrs); len(f.addrs) == 0 {
		return nil, errors.New("--address is empty: want an IP address of this machine, or localhost")
	}
	return f, nil
}

// listen opens the port on all its addresses. It fails even if only one is taken, since "localhost" might lead to the other program.
func (f *forwarding) listen(ctx context.Context) error {
	port := f.local
	for _, a := range f.addrs {
		at, family := netip.AddrPortFrom(a, port), "tcp6"
		if a.Is4() {
			family = "tcp4"
		}

		l, err := new(net.ListenConfig).Listen(ctx, family, at.String())
		switch {
		case err == nil:
			f.listeners = append(f.listeners, l.(*net.TCPListener))
			port = l.Addr().(*net.TCPAddr).AddrPort().Port()
		case errors.Is(err, syscall.EADDRINUSE), errors.Is(err, wsaAddressInUse):
			return fmt.Errorf("%s is in use on this machine: choose another local port, as in %s", at, f.alternatives())
		case errors.Is(err, os.ErrPermission):
			return fmt.Errorf("you may not listen on %s: choose another local port, as in %s", at, f.alternatives())
		case a != f.optional:
			return err
		}
	}
	return nil
}

func (f *forwarding) alternatives() string {
	return fmt.Sprintf("%d:%d, or any free one with :%[2]d", 10000+int(f.local)%50000, f.remote)
}

func (f *forwarding) close() {
	for _, l := range f.listeners {
		_ = l.Close()
	}
}
