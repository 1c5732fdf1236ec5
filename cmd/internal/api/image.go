package api

// Progress receives the progress of a long operation, line by line.
type Progress interface {
	// Status is a line such as ("Pulling fs layer", "4abcf2066143", 0, 0); total 0 means unknown.
	Status(status, id string, current, total int64)
	// Stream is plain text, such as "Loaded image: busybox:latest\n".
	Stream(text string)
}

// HeaderBuilderError repeats why /grpc or /session has failed, since docker's client drops the body of a refused upgrade. In the
// answer of /system/df, it says why the build cache is missing.
const HeaderBuilderError = "Minictl-Builder-Error"
