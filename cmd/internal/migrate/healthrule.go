package migrate

import (
	"context"
	"fmt"
)

// addHealthRule gives the label io.minictl.restart-unhealthy to the compose services that a client before protocol 7 has deployed, and
// to their earlier specs. It is a label of the service, so no container changes.
//
// An earlier spec gets the rules that its service has now, so that a rollback does not undo them. The labels for the order of updates
// have no default: a stored spec does not say whether the file has chosen its order. They come with the next deploy.
func addHealthRule(ctx context.Context, c Cluster) error {
	const health = "io.minictl.restart-unhealthy"

	presentLabels := map[string]jsonTree{} // by service name
	var changed []string
	err := editTrees(ctx, c.Store, "service/", func(service jsonTree) {
		spec := service.at("spec")
		if spec.at("Labels").text(health) != "" {
			presentLabels[spec.text("Name")] = spec.at("Labels")
		} else if isLastingComposeSpec(spec) {
			changed = append(changed, spec.text("Name"))
		}
	})
	if err != nil {
		return err
	}
	if len(changed) > 0 {
		c.Notify(fmt.Sprintf("An unhealthy replica of %s keeps running, and with restart: always or unless-stopped it is restarted "+
			"after 5 minutes, which x-restart-unhealthy changes.", commaList(changed)))
	}

	return editServiceSpecs(ctx, c.Store, func(spec jsonTree) {
		if !isLastingComposeSpec(spec) || spec.at("Labels").text(health) != "" {
			return
		}
		if spec.at("Labels") == nil {
			spec["Labels"] = map[string]any{}
		}

		labels := spec.at("Labels")
		labels[health] = "5m0s"
		for _, key := range []string{health, "io.minictl.default-order", "io.minictl.switch-routes"} {
			if value := presentLabels[spec.text("Name")].text(key); value != "" {
				labels[key] = value
			}
		}
	})
}
