package problem

import "github.com/minictl/minictl/cmd/internal/api"

// Problems of volumes.
var (
	CopyLate = declare(Data, Problem{
		Code:        "copy-late",
		Severity:    api.SeverityWarning,
		Headline:    "Volume {volume} is not copied on schedule",
		Meaning:     "Its copy is late, or has failed.",
		Cure:        "minictl volume copy {volume}",
		One:         "1 volume not copied on schedule",
		Many:        "%d volumes not copied on schedule",
		ExplainedBy: LostHostOrLeader,
	})

	HalfAdopted = declare(Data, Problem{
		Code:     "adoption-interrupted",
		Severity: api.SeverityError,
		Headline: "The adoption of {project} was interrupted",
		Meaning:  "Neither Docker nor minictl may be running it.",
		Remedy:   "Repeat minictl adopt on its host.",
		One:      "1 project half adopted",
		Many:     "%d projects half adopted",
	})

	RunInDocker = declare(Data, Problem{
		Code:     "run-in-docker",
		Severity: api.SeverityError,
		Headline: "Docker runs {stack} again",
		Meaning:  "The project was moved with minictl adopt, and now runs in both engines.",
		Cure:     StopInDocker("{stack}"),
		One:      "1 stack also runs in Docker",
		Many:     "%d stacks also run in Docker",
	})
)

// StopInDocker returns the command that stops a compose project in Docker, and keeps a reboot from starting it again.
func StopInDocker(project string) string {
	// Not every server has docker compose. A container of docker run inherits the project's label from an image, but not the hash.
	containers := "docker ps -aq -f label=" + api.LabelComposeProject + "=" + project + " -f label=" + api.LabelComposeHash
	return "docker stop $(docker update --restart no $(" + containers + "))"
}
