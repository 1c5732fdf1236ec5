package migrate

import (
	"context"
	"encoding/json"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strconv"

	"github.com/minictl/minictl/cmd/internal/host/state"
	"github.com/minictl/minictl/runtime/atomicfile"
	"github.com/minictl/minictl/runtime/textfile"
)

// The releases up to protocol 3 let a container join any two CNI networks, and stored no option multi-attach. Later releases took a
// missing option for true, except with the plugins that span hosts.
//
// The cluster's store has only the requests for CNI networks. Each host resolves their options for itself.

// addMultiAttach stores the option in the networks that lack it, and in the records of their endpoints.
func addMultiAttach(_ context.Context, h Host) error {
	err := editRecords(h.State, state.Networks, func(network rawFields) bool {
		return string(network["driver"]) == `"cni"` && setMultiAttach(network)
	})
	if err != nil {
		return err
	}

	files, _ := filepath.Glob(filepath.Join(h.Root, "cni", "endpoints", "*.json")) // the pattern is valid
	for _, file := range files {
		text, err := os.ReadFile(file)
		if err != nil {
			return err
		}
		var endpoint rawFields
		if json.Unmarshal(text, &endpoint) != nil || !setMultiAttach(endpoint) {
			continue // the driver deals with a damaged record
		}
		text, _ = json.Marshal(endpoint) // it has just been decoded
		if err := atomicfile.Write(file, text); err != nil {
			return fmt.Errorf("write %s: %w", file, err)
		}
	}
	return nil
}

// setMultiAttach reports whether it has changed a record's options.
func setMultiAttach(record rawFields) bool {
	var options map[string]string
	_ = json.Unmarshal(record["options"], &options) // damaged options have no configuration
	if _, isSet := options["multi-attach"]; isSet || options["config"] == "" {
		return false
	}

	type plugin struct{ Type string }
	var config struct {
		plugin
		Plugins []plugin
	}
	_ = textfile.JSON([]byte(options["config"]), &config) // no container starts on a network whose configuration is damaged
	if config.Plugins == nil {
		config.Plugins = []plugin{config.plugin}
	}
	spansHosts := slices.ContainsFunc(config.Plugins, func(p plugin) bool {
		return slices.Contains([]string{"calico", "cilium-cni", "flannel", "weave-net"}, p.Type)
	})

	options["multi-attach"] = strconv.FormatBool(!spansHosts)
	record["options"], _ = json.Marshal(options) // only text
	return true
}
