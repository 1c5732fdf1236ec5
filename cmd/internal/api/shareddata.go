package api

// LabelSharedData on a container, with the value true, lets it run beside another container that runs the same server on the same files.
const LabelSharedData = "io.minictl.shared-data"
