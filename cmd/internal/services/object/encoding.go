package object

import (
	"encoding/json"

	jsonv2 "github.com/go-json-experiment/json"
	jsonv1 "github.com/go-json-experiment/json/v1"
)

// The objects without their JSON methods.
type (
	plainService Service
	plainTask    Task
)

// storedService is a Service as the store has it.
type storedService struct {
	*plainService
	PortRanges portRanges `json:"portRanges,omitempty"`
}

// storedTask is a Task as the store has it.
type storedTask struct {
	*plainTask
	PortRanges portRanges `json:"portRanges,omitempty"`
}

// MarshalJSON stores the service's long lists of ports as ranges.
func (s Service) MarshalJSON() ([]byte, error) {
	return json.Marshal(storedService{plainService: (*plainService)(&s), PortRanges: s.portLists().takeRanges()})
}

// UnmarshalJSON undoes what MarshalJSON does, and parses the service's options.
func (s *Service) UnmarshalJSON(b []byte) error {
	stored := storedService{plainService: (*plainService)(s)}
	err := Unmarshal(b, &stored)
	s.portLists().putRanges(stored.PortRanges)
	s.Options = ParseOptions(s.Spec.TaskTemplate)
	return err
}

// MarshalJSON stores the task's long lists of ports as ranges.
func (t Task) MarshalJSON() ([]byte, error) {
	return json.Marshal(storedTask{plainTask: (*plainTask)(&t), PortRanges: portListsOf(&t.Endpoint).takeRanges()})
}

// UnmarshalJSON undoes what MarshalJSON does, and parses the task's options.
func (t *Task) UnmarshalJSON(b []byte) error {
	stored := storedTask{plainTask: (*plainTask)(t)}
	err := Unmarshal(b, &stored)
	portListsOf(&t.Endpoint).putRanges(stored.PortRanges)
	t.Options = ParseOptions(t.Spec)
	return err
}

// decoding has the rules of encoding/json, except that it stops at the first error, which saves a pass over the text.
var decoding = jsonv2.JoinOptions(jsonv1.DefaultOptionsV1(), jsonv1.ReportErrorsWithLegacySemantics(false))

// Unmarshal is json.Unmarshal in less than half the time. Reading services and tasks is most of the daemon's work in a large deploy.
func Unmarshal(data []byte, v any) error {
	if custom, isCustom := v.(json.Unmarshaler); isCustom {
		return custom.UnmarshalJSON(data) // the decoder would scan the text before it does so
	}
	return jsonv2.Unmarshal(data, v, decoding)
}
