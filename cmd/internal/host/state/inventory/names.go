package inventory

import (
	"math/rand/v2"
	"strconv"

	"github.com/minictl/minictl/cmd/internal/api/apierror"
	"github.com/minictl/minictl/runtime/container"
)

// nameInUse is docker's text, with the name and the ID of the container that has it.
const nameInUse = `Conflict. The container name "/%s" is already in use by container %q. ` +
	"You have to remove (or rename) that container to be able to reuse that name."

// CheckName refuses an invalid container name in docker's words.
func CheckName(name string) error {
	if !container.ValidName(name) {
		return apierror.Invalid("Invalid container name (%s), only [a-zA-Z0-9][a-zA-Z0-9_.-] are allowed", name)
	}
	return nil
}

// freeName returns an unused name of two words, as docker's users expect. inv.mu must be held.
func (inv *Inventory) freeName() string {
	left := []string{
		"amber", "bold", "brisk", "calm", "clever", "crisp", "dusty", "eager", "early", "fair", "fleet", "gentle", "glad", "green",
		"happy", "humble", "jolly", "keen", "kind", "lively", "lucid", "merry", "mild", "neat", "nimble", "proud", "quick", "quiet",
		"ready", "royal", "sharp", "silent", "smart", "solid", "steady", "sunny", "swift", "tidy", "vivid", "warm", "wise", "witty",
	}

	right := []string{
		"anchor", "badger", "beacon", "birch", "brook", "cedar", "cobalt", "comet", "coral", "crane", "delta", "ember", "falcon",
		"fern", "finch", "fjord", "garnet", "glacier", "harbor", "heron", "island", "juniper", "kestrel", "lagoon", "lark", "lynx",
		"maple", "meadow", "orchid", "osprey", "otter", "pebble", "quartz", "raven", "reef", "river", "sparrow", "spruce", "summit",
		"tundra", "valley", "willow",
	}

	for n := 0; ; n++ {
		name := left[rand.IntN(len(left))] + "_" + right[rand.IntN(len(right))]
		if n > 4 {
			name += strconv.Itoa(rand.IntN(10000))
		}
		if _, taken := inv.names[name]; !taken {
			return name
		}
	}
}
