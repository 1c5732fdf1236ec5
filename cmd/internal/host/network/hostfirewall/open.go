package hostfirewall

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"net/netip"
	"os"
	"os/exec"
	"path/filepath"
	"slices"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/api/firewalled"
	"github.com/minictl/minictl/runtime/atomicfile"
	"github.com/minictl/minictl/runtime/textfile"
)

// OpenStored opens ports in ufw or firewalld, which store the rules themselves.
func OpenStored(ctx context.Context, ports []api.FirewalledPort) error {
	if len(ports) == 0 {
		return nil
	}
	command := firewalled.Command(ports)
	if out, err := exec.CommandContext(ctx, "sh", "-c", command).CombinedOutput(); err != nil {
		return fmt.Errorf("%s: %w: %s", command, err, bytes.TrimSpace(out))
	}
	return nil
}

// AddToSettings adds entries to the setting open-firewall in daemon.json. current is what the setting has now.
func AddToSettings(file string, current, entries []string) error {
	const key = "open-firewall"
	if target, err := filepath.EvalSymlinks(file); err == nil {
		file = target
	}

	settings := map[string]json.RawMessage{}
	text, err := textfile.Read(file)
	if err == nil && len(bytes.TrimSpace(text)) > 0 {
		err = textfile.JSON(text, &settings)
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("read %s: %w", file, err)
	}
	if len(current) > 0 && settings[key] == nil { // the daemon refuses a setting that is in both places
		return fmt.Errorf("the daemon has --%s on its command line: add %v there, or move the setting to %s", key, entries, file)
	}

	listed := slices.Clone(current)
	for _, entry := range entries {
		if !slices.Contains(listed, entry) {
			listed = append(listed, entry)
		}
	}
	if settings == nil { // the file says null
		settings = map[string]json.RawMessage{}
	}
	settings[key], _ = json.Marshal(listed)          // strings
	text, _ = json.MarshalIndent(settings, "", "  ") // the values are valid JSON

	mode := fs.FileMode(0o600)
	if info, err := os.Stat(file); err == nil {
		mode = info.Mode().Perm()
	}
	if err := os.MkdirAll(filepath.Dir(file), 0o755); err != nil {
		return err
	}
	if err := atomicfile.Write(file, append(text, '\n')); err != nil {
		return err
	}
	return os.Chmod(file, mode)
}

// CheckOpen returns an error if the firewall is known to close one of the ports still.
func (c Checker) CheckOpen(ctx context.Context, opened []api.FirewalledPort) error {
	addresses := map[string]netip.Addr{"ip": netip.IPv4Unspecified(), "ip6": netip.IPv6Unspecified()} // inet has both
	var ports []api.HostPort
	for _, p := range opened {
		address := cmp.Or(p.Address, addresses[p.Family])
		for number := int(p.First); number <= int(p.Last); number++ {
			ports = append(ports, api.HostPort{Publisher: p.Publisher, Protocol: p.Protocol, Address: address, Number: uint16(number)})
		}
	}

	closed, err := c.evaluate(ctx, ports, false)
	if err != nil {
		return err
	}
	for _, p := range closed {
		if p.Extent != api.PortMayBeClosed {
			return fmt.Errorf("the chain %s of table %s %s still closes %s: open it by hand, or let it close with --open-firewall=false",
				p.Chain, p.Family, p.Table, firewalled.Name(p))
		}
	}
	return nil
}
