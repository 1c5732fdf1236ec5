package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"net/netip"
	"slices"
	"strings"
	"time"
)

// oneCluster waits until all hosts agree on the epoch and leader, see each other up, and have the right roles.
func (w *world) oneCluster(ctx context.Context, within time.Duration) error {
	return w.eventually(ctx, within, func() error {
		var first status
		for i, d := range w.daemons {
			s, err := d.status(ctx)
			if err != nil {
				return fmt.Errorf("host%d: %w", i+1, err)
			}
			if i == 0 {
				first = s
			}
			if s.Epoch != first.Epoch || s.Leader == "" || s.Leader != first.Leader || len(s.Nodes) != len(w.hosts) {
				return fmt.Errorf("host1 sees %+v, host%d %+v", first, i+1, s)
			}

			for _, n := range s.Nodes {
				if n.Status != "Ready" {
					return fmt.Errorf("host%d sees %s %s: %v", i+1, n.Name, n.Status, s.Summary)
				}
			}

			if err := w.checkRoles(s); err != nil {
				return fmt.Errorf("host%d: %w", i+1, err)
			}
		}
		return nil
	})
}

// checkUniqueAddrs checks that no two endpoints of a network share an address. For a host whose daemon is down it uses
// the containers last seen.
func (w *world) checkUniqueAddrs(ctx context.Context) {
	for i, d := range w.daemons {
		if w.isDown(i) {
			continue
		}
		list, err := d.containers(ctx)
		if err != nil {
			w.violate("host%d: list containers: %w", i+1, err)
			continue
		}
		w.mu.Lock()
		w.last[i] = list
		w.mu.Unlock()
	}

	holder := map[string]string{}
	for i := range w.hosts {
		for _, b := range w.last[i] {
			if b.isTask() && w.isDown(i) { // it may have ended and been replaced
				continue
			}
			for name, ep := range b.NetworkSettings.Networks {
				if !b.running() || ep.IPAddress == "" {
					continue
				}
				key, who := ep.NetworkID+" "+ep.IPAddress, fmt.Sprintf("host%d's %s", i+1, b.Name)
				if other, taken := holder[key]; taken {
					w.violate("%s and %s have the address %s on %s", other, who, ep.IPAddress, name)
				}
				holder[key] = who
			}
		}
	}
}

// removeOrphans removes the containers whose network was deleted in another partition, as cluster status advises. It
// checks that the status names each running one.
func (w *world) removeOrphans(ctx context.Context) error {
	var all []network
	err := w.eventually(ctx, w.patience, func() (err error) {
		all, err = w.agreedNetworks(ctx)
		return err
	})
	if err != nil {
		return err
	}

	there := map[string]bool{}
	for _, n := range all {
		there[n.ID] = true
	}

	for i, d := range w.daemons {
		list, err := d.containers(ctx)
		if err != nil {
			return err
		}

		for _, b := range list {
			gone := ""
			for name, ep := range b.NetworkSettings.Networks {
				if ep.NetworkID != "" && !there[ep.NetworkID] {
					gone = name
				}
			}
			if gone == "" {
				continue
			}

			name := strings.TrimPrefix(b.Name, "/")
			if b.running() {
				err := w.eventually(ctx, w.patience, func() error { return w.checkReported(ctx, d, name) })
				if err != nil {
					return fmt.Errorf("host%d: %s is on %s, which is no more: %w", i+1, name, gone, err)
				}
			}

			if err := d.call(ctx, "DELETE", "/containers/"+b.ID+"?force=1", nil, nil); err != nil {
				return err
			}

			w.mu.Lock()
			*w.expectation(name) = expected{sure: true, nets: map[string]bool{}}
			w.mu.Unlock()
		}
	}
	return nil
}

// checkReported checks that a host's cluster status mentions an orphaned container.
func (w *world) checkReported(ctx context.Context, d *daemon, name string) error {
	s, err := d.status(ctx)
	if err != nil {
		return err
	}
	if !slices.ContainsFunc(s.Summary, func(line string) bool { return strings.HasPrefix(line, name+" is on a network") }) {
		return fmt.Errorf("cluster status does not say so: %q", s.Summary)
	}
	return nil
}

// agreedNetworks returns the networks, or an error if the hosts list different ones.
func (w *world) agreedNetworks(ctx context.Context) ([]network, error) {
	var first []network
	var text string
	for i, d := range w.daemons {
		list, err := d.overlays(ctx)
		if err != nil {
			return nil, err
		}

		var ids []string
		for _, n := range list {
			ids = append(ids, n.Name+" "+n.ID)
		}

		slices.Sort(ids)
		if i == 0 {
			first, text = list, strings.Join(ids, ", ")
		}
		if got := strings.Join(ids, ", "); got != text {
			return nil, fmt.Errorf("host1 has the networks %s, host%d %s", text, i+1, got)
		}
	}
	return first, nil
}

// checkDurable checks that every acknowledged change to a container or network is in effect. It then updates the
// expectations for calls whose outcome was unknown.
func (w *world) checkDurable(ctx context.Context) {
	err := w.eventually(ctx, w.patience, func() error {
		var errs []error
		for i, d := range w.daemons {
			list, err := d.containers(ctx)
			if err != nil {
				return err
			}

			by := map[string]*container{}
			for _, b := range list {
				by[strings.TrimPrefix(b.Name, "/")] = &b
			}

			for slot := range slotsPerHost {
				name := containerName(i, slot)
				w.mu.Lock()
				if err := w.expectation(name).check(name, by[name]); err != nil {
					errs = append(errs, err)
				}
				w.mu.Unlock()
			}
		}
		return errors.Join(errs...)
	})
	if err != nil {
		w.violate("not as it was said to be: %w", err)
	}

	for i, d := range w.daemons {
		list, err := d.containers(ctx)
		if err != nil {
			w.violate("host%d: %w", i+1, err)
			return
		}

		w.mu.Lock()
		unsure := map[string]bool{}
		for slot := range slotsPerHost {
			k := w.expectation(containerName(i, slot))
			unsure[containerName(i, slot)] = !k.sure && hasPolicy(slot)
			*k = expected{sure: true, nets: map[string]bool{}}
		}

		for _, b := range list {
			name := strings.TrimPrefix(b.Name, "/")
			k := w.expectation(name)
			k.exists, k.running = true, b.running()
			k.sure = k.running || !unsure[name] // its policy may be about to start it
			for n := range b.NetworkSettings.Networks {
				k.nets[n] = true
			}
		}
		w.mu.Unlock()
	}
	w.checkNetworkHistory(ctx)
}

// check compares the expectation with the daemon's view. b is nil if the container does not exist.
func (k *expected) check(name string, b *container) error {
	switch {
	case !k.sure:
		return nil
	case k.exists != (b != nil):
		return fmt.Errorf("%s: is there: %v, should be: %v", name, b != nil, k.exists)
	case b == nil:
		return nil
	case k.running != b.running():
		return fmt.Errorf("%s: is %s (%s), should run: %v", name, b.State.Status, b.State.Error, k.running)
	}
	if got, want := sortedNames(b.NetworkSettings.Networks), sortedNames(k.nets); !slices.Equal(got, want) {
		return fmt.Errorf("%s: is on %v, should be on %v", name, got, want)
	}
	return nil
}

// checkNetworkHistory checks that the calls on network names are linearizable. A recovery can lose or revive writes, so
// after one it checks only that created networks exist.
func (w *world) checkNetworkHistory(ctx context.Context) {
	all, err := w.agreedNetworks(ctx)
	if err != nil {
		w.violate("networks: %w", err)
		return
	}

	there := map[string]bool{}
	for _, n := range all {
		if there[n.Name] {
			w.violate("two networks are named %s", n.Name)
		}
		there[n.Name] = true
	}

	for name := range maps.Keys(w.mustExist) {
		if !there[name] {
			w.violate("%s was made and is not there", name)
		}
	}

	for n := range networks {
		w.history.begin(-1, netName(n), opList)(netAnswer{ok: there[netName(n)]})
	}

	if !w.recovered {
		if err := w.history.check(20 * time.Second); err != nil {
			w.violate("%w", err)
		}
	}

	w.history = newHistory()
	for n := range networks {
		w.history.begin(-1, netName(n), opList)(netAnswer{ok: there[netName(n)]})
	}

	for name := range there {
		w.mustExist[name] = true
	}
}

// checkConverged compares every host's kernel tables, DNS answers and leases with the containers of all hosts.
func (w *world) checkConverged(ctx context.Context) error {
	all, err := w.agreedNetworks(ctx)
	if err != nil {
		return err
	}

	var lists [][]container
	for _, d := range w.daemons {
		list, err := d.containers(ctx)
		if err != nil {
			return err
		}
		lists = append(lists, list)
	}

	vteps, err := w.vteps(ctx)
	if err != nil {
		return err
	}

	errs := []error{w.checkServices(ctx, lists)}
	for _, n := range all {
		errs = append(errs, w.checkNetwork(ctx, n, lists, vteps))
	}
	return errors.Join(errs...)
}

func (w *world) checkNetwork(ctx context.Context, n network, lists [][]container, vteps map[string]string) error {
	want := placementsOf(n.ID, lists)
	kept, err := keptFor(n.Name, lists)
	if err != nil {
		return err
	}

	used := len(want)
	if n.Name == serviceNet { // each existing service holds one address
		there, err := w.listServices(ctx)
		if err != nil {
			return err
		}
		used += len(there)
	}

	for i, h := range w.hosts {
		local := slices.ContainsFunc(want, func(p placement) bool { return p.host == i })
		if err := w.checkLeases(ctx, i, n, used, kept); err != nil {
			return err
		}
		if !local {
			continue
		}

		ns := "1-" + n.ID[:10]
		if err := w.checkTables(ctx, i, ns, want, vteps); err != nil {
			return fmt.Errorf("%s, %s: %w", h.Name(), n.Name, err)
		}

		for _, b := range lists[i] {
			if _, on := b.NetworkSettings.Networks[n.Name]; !on || !b.running() {
				continue
			}
			if err := w.checkDNS(i, b, lists); err != nil {
				return fmt.Errorf("%s on %s, %s: %w", b.Name, h.Name(), n.Name, err)
			}
		}
	}
	return nil
}

// placement is an endpoint and its host.
type placement struct {
	host int
	name string
	addr netip.Addr
	mac  string
}

func placementsOf(networkID string, lists [][]container) []placement {
	var out []placement
	for i, list := range lists {
		for _, b := range list {
			for _, ep := range b.NetworkSettings.Networks {
				addr, err := netip.ParseAddr(ep.IPAddress)
				if b.running() && ep.NetworkID == networkID && err == nil {
					out = append(out, placement{i, strings.TrimPrefix(b.Name, "/"), addr, strings.ToLower(ep.MacAddress)})
				}
			}
		}
	}
	return out
}

// keptFor counts the stopped containers that retain a static address on a network. It also checks that running ones
// have the address requested.
func keptFor(network string, lists [][]container) (kept int, err error) {
	for _, list := range lists {
		for _, b := range list {
			ep := b.NetworkSettings.Networks[network]
			switch {
			case ep.asked() == "", b.isTask() && !b.running(): // an ended task asks for its successor's address
			case !b.running():
				kept++
			case ep.IPAddress != ep.asked():
				return 0, fmt.Errorf("%s has %s on %s, its user chose %s", b.Name, ep.IPAddress, network, ep.asked())
			}
		}
	}
	return kept, nil
}

// checkLeases checks that every host's reserve is full and that no address has leaked. A stopped container's static
// address may be gone if its network was recreated.
func (w *world) checkLeases(ctx context.Context, host int, n network, used, kept int) error {
	var full network
	if err := w.daemons[host].call(ctx, "GET", "/networks/"+n.ID, nil, &full); err != nil {
		return err
	}

	total, size := used, 0
	for _, h := range w.hosts {
		size = max(size, len(full.Reserves[h.Name()]))
	}

	for _, h := range w.hosts {
		if got := len(full.Reserves[h.Name()]); got != size || got == 0 {
			return fmt.Errorf("host%d: %s has %d addresses of %s in reserve, others %d", host+1, h.Name(), got, n.Name, size)
		}
		total += size
	}

	for subnet, s := range full.Status.IPAM.Subnets {
		if s.IPsInUse < total || s.IPsInUse > total+kept {
			return fmt.Errorf("host%d: %s: %d addresses of %s in use, want %d containers', up to %d kept for some that do not run and %d in reserve: %v",
				host+1, n.Name, s.IPsInUse, subnet, used, kept, total-used, full.Reserves)
		}
	}
	return nil
}

// vteps returns the hosts' names by the addresses that VXLAN packets go to. In an encrypted cluster those are inside the tunnel.
func (w *world) vteps(ctx context.Context) (map[string]string, error) {
	all := map[string]string{}
	for i, h := range w.hosts {
		if !w.encrypted {
			all[h.Addr().String()] = h.Name()
			continue
		}

		var links []struct {
			Addrs []struct{ Local string } `json:"addr_info"`
		}
		if err := w.list(ctx, i, &links, "ip", "-4", "-j", "-n", "mini_wg", "address", "show", "dev", "mini_wg"); err != nil {
			return nil, err
		}
		for _, link := range links {
			for _, a := range link.Addrs {
				all[a.Local] = h.Name()
			}
		}
	}
	return all, nil
}

// checkTables compares a tunnel's FDB and neighbour table with the endpoints' placements.
func (w *world) checkTables(ctx context.Context, host int, ns string, want []placement, vteps map[string]string) error {
	var fdb, neighbours []string
	for _, p := range want {
		if p.host != host {
			fdb = append(fdb, p.mac+" "+w.hosts[p.host].Name())
			neighbours = append(neighbours, p.addr.String()+" "+p.mac)
		}
	}

	var gotFDB []struct{ Mac, Dst string }
	var gotNeighbours []struct{ Dst, Lladdr string }
	if err := w.list(ctx, host, &gotFDB, "bridge", "-j", "-n", ns, "fdb", "show", "dev", "vxlan0"); err != nil {
		return err
	}

	if err := w.list(ctx, host, &gotNeighbours, "ip", "-j", "-n", ns, "neigh", "show", "dev", "vxlan0", "nud", "permanent"); err != nil {
		return err
	}

	var haveFDB, haveNeighbours []string
	for _, r := range gotFDB {
		if r.Dst != "" {
			haveFDB = append(haveFDB, r.Mac+" "+cmp.Or(vteps[r.Dst], r.Dst))
		}
	}

	for _, r := range gotNeighbours {
		haveNeighbours = append(haveNeighbours, r.Dst+" "+r.Lladdr)
	}
	return errors.Join(same("FDB rows", haveFDB, fdb), same("neighbour rows", haveNeighbours, neighbours))
}

func (w *world) list(ctx context.Context, host int, out any, args ...string) error {
	began := time.Now()
	text, errs, code := w.hosts[host].Run(ctx, args...)
	if took := time.Since(began); took > slow {
		w.log(fmt.Sprintf("  host%d: %s took %v", host+1, strings.Join(args, " "), took.Round(time.Millisecond)))
	}
	if code != 0 {
		return fmt.Errorf("%s: %s", strings.Join(args, " "), errs)
	}
	if strings.TrimSpace(text) == "" {
		return nil
	}
	return json.Unmarshal([]byte(text), out)
}

func same(what string, have, want []string) error {
	slices.Sort(have)
	slices.Sort(want)
	if !slices.Equal(have, want) {
		return fmt.Errorf("%s: has %v, want %v", what, have, want)
	}
	return nil
}
