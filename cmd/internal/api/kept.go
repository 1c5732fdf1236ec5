package api

// The labels of an anonymous volume that was kept for its data when its task was removed.
const (
	LabelKeptService = "io.minictl.kept.service"
	LabelKeptPath    = "io.minictl.kept.path"    // where it was mounted
	LabelKeptSize    = "io.minictl.kept.size"    // in bytes
	LabelKeptCrashed = "io.minictl.kept.crashed" // "true" if the task ended at once, or never became healthy
)
