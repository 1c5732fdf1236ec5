package migrate

import "context"

// markPossibleOneShots adds the container label io.minictl.may-complete where the client of protocol 3 has left it out. That client took
// an exposed port or a disabled health check for proof that a service is no one-shot. Without the label, the next deploy would replace
// the service's containers.
func markPossibleOneShots(ctx context.Context, c Cluster) error {
	return editSpecsAndTasks(ctx, c.Store, func(spec jsonTree) {
		condition := spec.at("TaskTemplate", "RestartPolicy").text("Condition")
		if !isLastingComposeSpec(spec) || (condition != "none" && condition != "on-failure") {
			return
		}

		container := spec.at("TaskTemplate", "ContainerSpec")
		runOptions, _ := decodeTree([]byte(container.at("Labels").text("io.minictl.run-options")))
		test, _ := container.at("Healthcheck")["Test"].([]any)

		isCheckDisabled := len(test) == 1 && test[0] == "NONE"
		isChecked := container.at("Healthcheck") != nil && !isCheckDisabled
		exposesPorts := len(runOptions.at("Config", "ExposedPorts")) > 0
		publishesPorts := len(spec.at("EndpointSpec").list("Ports")) > 0 || len(runOptions.at("HostConfig", "PortBindings")) > 0
		if (exposesPorts || isCheckDisabled) && !publishesPorts && !isChecked {
			container.at("Labels")["io.minictl.may-complete"] = "true"
		}
	})
}
