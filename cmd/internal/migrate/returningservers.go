package migrate

import (
	"context"
	"fmt"
	"strings"
)

// announceReturningServers names the compose services that now come back after their host's reboot or loss. It changes nothing: a
// stored spec does not say whether its file has restart: "no" or no restart at all, so only the next deploy can tell.
func announceReturningServers(ctx context.Context, c Cluster) error {
	var names []string
	services, err := readTrees(ctx, c.Store, "service/")
	for _, service := range services {
		spec := service.at("spec")
		ports, _ := spec.at("EndpointSpec")["Ports"].([]any)
		runOptions := spec.at("TaskTemplate", "ContainerSpec", "Labels").text("io.minictl.run-options")
		isServer := len(ports) > 0 || strings.Contains(runOptions, `"PortBindings":{"`) || spec.at("Labels").text("io.minictl.routes") != ""

		lacksPolicy := spec.at("TaskTemplate", "RestartPolicy").text("Condition") == "none" && spec.at("Labels").text("io.minictl.stays-down") == ""
		if isLastingComposeSpec(spec) && isServer && lacksPolicy {
			names = append(names, spec.text("Name"))
		}
	}
	if len(names) > 0 {
		c.Notify(fmt.Sprintf(`The replicas of %s come back after their host's reboot or loss. If the file says restart: "no", deploy it again.`,
			commaList(names)))
	}
	return err
}
