package migrate

import (
	"context"
	"net/url"
	"slices"
	"time"
)

// Before protocol 8, deploys kept these facts in the labels of each service.
const (
	labelTagged          = "io.minictl.deploy.tagged"
	labelGivenAttributes = "io.minictl.deploy.given-attributes" // a URL query by target
)

// moveDeployLabelsToSites puts them into the site of each release and rollback. A stack's record gets those of its services, because its
// last release may have been rolled back.
func moveDeployLabelsToSites(ctx context.Context, c Cluster) error {
	err := editTrees(ctx, c.Store, "stack-release/", func(release jsonTree) { addToSite(release, release.list("Services")) })
	if err != nil {
		return err
	}

	services, err := readTrees(ctx, c.Store, "service/")
	if err != nil {
		return err
	}
	servicesByStack := map[string][]jsonTree{}
	for _, service := range services {
		stack := service.at("spec", "Labels").text("com.docker.stack.namespace")
		servicesByStack[stack] = append(servicesByStack[stack], jsonTree{"Spec": service["spec"]})
	}
	err = editTrees(ctx, c.Store, "stack/", func(stack jsonTree) {
		// In a repeated run, some of the services have lost their labels.
		if stack["TagTimes"] == nil && stack["GivenAttributes"] == nil {
			addToSite(stack, servicesByStack[stack.text("Name")])
		}
	})
	if err != nil {
		return err
	}

	err = editTrees(ctx, c.Store, "stack-course/", func(plan jsonTree) {
		if wayBack := plan.at("Back"); wayBack.at("Site") != nil {
			addToSite(wayBack.at("Site"), slices.Concat(plan.list("Plan"), wayBack.list("Restore"), wayBack.list("OneShots")))
		}
	})
	if err != nil {
		return err
	}

	// The labels go last, so that a repeated run finds all sites done.
	return editSpecsAndTasks(ctx, c.Store, func(spec jsonTree) {
		delete(spec.at("Labels"), labelTagged)
		delete(spec.at("Labels"), labelGivenAttributes)
	})
}

// addToSite copies the facts from some services' labels. A later service wins.
func addToSite(site jsonTree, services []jsonTree) {
	tagTimes, givenByService := jsonTree{}, jsonTree{}
	for _, service := range services {
		spec := service.at("Spec")
		if tagged, err := time.Parse(time.RFC3339Nano, spec.at("Labels").text(labelTagged)); err == nil {
			tagTimes[spec.at("TaskTemplate", "ContainerSpec").text("Image")] = tagged
			site["TagTimes"] = tagTimes
		}

		given := jsonTree{}
		query, _ := url.ParseQuery(spec.at("Labels").text(labelGivenAttributes)) // a damaged part is left out
		for target, keys := range query {
			given[target] = jsonTree{"UID": slices.Contains(keys, "uid"), "GID": slices.Contains(keys, "gid"), "Mode": slices.Contains(keys, "mode")}
			givenByService[spec.text("Name")] = given
			site["GivenAttributes"] = givenByService
		}
	}
}
