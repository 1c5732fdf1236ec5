package backup

import (
	"testing"
	"testing/synctest"
	"time"
)

func TestLastPlanServesOnlyItsRestore(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var plans lastPlan
		read := &planInput{backupID: "a1"}
		read.setting.Location = "/backups"
		planned := request{Kind: jobRestore, Setting: read.setting}
		planned.Restore.ID, planned.Restore.Volume = "a1", "data"

		wholeCluster, otherBackup, otherRepository := planned, planned, planned
		wholeCluster.Restore.Volume = ""
		otherBackup.Restore.ID = "b2"
		otherRepository.Setting.Location = "/elsewhere"
		for _, other := range []request{wholeCluster, otherBackup, otherRepository, {Kind: jobRemove, Setting: read.setting}} {
			plans.keep(read)
			if plans.takeFor(other) != nil || plans.takeFor(planned) != nil {
				t.Errorf("the plan is used for or after %+v", other)
			}
		}

		plans.keep(read)
		if plans.takeFor(planned) != read || plans.takeFor(planned) != nil {
			t.Error("the plan is not used exactly once")
		}
		plans.keep(read)
		<-time.After(planLifetime + time.Second)
		if plans.takeFor(planned) != nil {
			t.Error("an old plan is used")
		}
	})
}
