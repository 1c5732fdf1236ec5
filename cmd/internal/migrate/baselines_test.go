package migrate

import (
	"encoding/json"
	"maps"
	"strings"
	"testing"

	"github.com/minictl/minictl/cmd/internal/api"
	"github.com/minictl/minictl/cmd/internal/services/object"
)

func TestBaselinesKeepTheirGrades(t *testing.T) {
	const entries = `["a.com","answered a.com","answered b.com/api","b.com/api","busy a.com","busy b.com/api","busy c.com",` +
		`"busy d.com","d.com","good a.com","served a.com","served d.com"]`
	got, _ := migrateRecords(t, decodeBaselines, map[string]string{
		"service/web":            `{"baseline":` + entries + `}`,
		"replacement/secret/key": `{"Baseline":` + entries + `}`,
		"stack-course/shop":      `{"Baseline":` + entries + `}`,
	})

	want := map[string]object.RouteAnswer{
		"a.com":     {Grade: api.GradeGood, Served: true},
		"b.com/api": {Grade: api.GradeAnswered},
		"c.com":     {Grade: api.GradeSlow},
		"d.com":     {Grade: api.GradeRejected, Served: true},
	}
	var service object.Service
	if err := json.Unmarshal([]byte(got["service/web"]), &service); err != nil || !maps.Equal(service.Baseline, want) {
		t.Errorf("the service has %v, %v", service.Baseline, err)
	}
	for key, value := range got {
		var record struct{ RouteAnswers map[string]object.RouteAnswer }
		err := json.Unmarshal([]byte(value), &record)
		if err != nil || !maps.Equal(record.RouteAnswers, want) || strings.Contains(value, "busy") {
			t.Errorf("%s is %s, %v", key, value, err)
		}
	}
}
