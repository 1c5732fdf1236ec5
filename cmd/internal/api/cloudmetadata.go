package api

import "fmt"

// LabelCloudMetadata on a container, with the value true, lets it reach the cloud's metadata service. An image cannot set it.
const LabelCloudMetadata = "io.minictl.cloud-metadata"

// AllowsCloudMetadata reads LabelCloudMetadata from a container's labels.
func AllowsCloudMetadata(labels map[string]string) (bool, error) {
	value, isSet := labels[LabelCloudMetadata]
	if isSet && value != "true" && value != "false" {
		return false, fmt.Errorf("label %s: invalid value %q: use true or false", LabelCloudMetadata, value)
	}
	return value == "true", nil
}
