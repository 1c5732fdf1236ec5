package node

import "testing"

// The numbers are literal because they describe releases that exist. They hold whatever Protocol and OldestProtocol become.
func TestReleasesKeepTheirFeatures(t *testing.T) {
	introduced := map[int][]Feature{
		3: {FeatureWorkers, FeatureEncryption, FeatureDialOut, FeatureNetworkUpdate, FeatureRunOptions, FeatureSealedCredentials},
		4: {
			FeatureStacks, FeatureScheduledJobs, FeatureRoutes, FeatureVolumeSnapshots, FeatureSecretUpdate, FeatureStoppedServices,
			FeaturePluginNetworks, FeatureClockCheck, FeatureSharedConnection, FeatureRaftWaits,
		},
	}
	for protocol, features := range introduced {
		for i, feature := range features {
			nodes := map[ID]Node{"new": {Protocol: Protocol}, "released": {Protocol: protocol}}
			if err := Require(nodes, feature, "it"); err != nil {
				t.Errorf("feature %d of protocol %d is refused beside its own release: %v", i, protocol, err)
			}

			nodes["older"] = Node{Protocol: protocol - 1}
			if Require(nodes, feature, "it") == nil {
				t.Errorf("feature %d of protocol %d is allowed beside an older release", i, protocol)
			}
		}
	}
}

func TestWorkerIsAtLeastOfTheFirstReleaseWithWorkers(t *testing.T) {
	for claimed, want := range map[int]int{0: 3, 3: 3, 4: 4, 5: 5} {
		worker := Node{Role: Worker, Protocol: claimed}
		if got := worker.effectiveProtocol(); got != want {
			t.Errorf("a worker that claims protocol %d counts as %d, want %d", claimed, got, want)
		}
	}
}
