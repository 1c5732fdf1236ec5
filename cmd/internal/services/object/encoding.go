package object

import "encoding/json"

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
	err := json.Unmarshal(b, &stored)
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
	err := json.Unmarshal(b, &stored)
	portListsOf(&t.Endpoint).putRanges(stored.PortRanges)
	t.Options = ParseOptions(t.Spec)
	return err
}

// unmarshal is json.Unmarshal, which would scan a service or a task twice before its UnmarshalJSON does so again.
func unmarshal(data []byte, v any) error {
	if custom, isCustom := v.(json.Unmarshaler); isCustom {
		return custom.UnmarshalJSON(data)
	}
	return json.Unmarshal(data, v)
}
