package sandbox

import (
	"slices"

	"github.com/containerd/errdefs"

	"github.com/minictl/minictl/netdriver/nl"
)

// DeleteInterfaces deletes a sandbox's veth, macvlan and ipvlan interfaces in one request. The caller must still call each
// driver's Leave, which then has no deletion to wait for. A missing sandbox is not an error.
func DeleteInterfaces(path string) error {
	return deleteMatching(path, func(string) bool { return true })
}

// DeleteNamedInterfaces is DeleteInterfaces for those with certain names. The others may serve a process that stays in the sandbox.
func DeleteNamedInterfaces(path string, names []string) error {
	return deleteMatching(path, func(name string) bool { return slices.Contains(names, name) })
}

func deleteMatching(path string, isWanted func(name string) bool) error {
	c, err := nl.At(path)
	if errdefs.IsNotFound(err) {
		return nil
	}
	if err != nil {
		return err
	}
	defer c.Close()

	return c.DeleteMatching(func(l nl.Link) bool {
		_, moved := hostName(l.Alias) // such a link is its plugin's to delete
		return isWanted(l.Name) && !moved && (l.Kind == "veth" || l.Kind == "macvlan" || l.Kind == "ipvlan")
	})
}
