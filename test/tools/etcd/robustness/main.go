// Command robustness runs the traffic and the validation of etcd's robustness tests without their cluster framework,
// which can only start etcd. test/conformance/robustness starts the cluster and injects the faults.
package main

import (
	"log"
	"os"

	"go.uber.org/zap"
)

func main() {
	logger := must(zap.NewDevelopment(zap.AddStacktrace(zap.PanicLevel)))
	switch args := os.Args[1:]; {
	case len(args) > 3 && args[0] == "record":
		record(logger, args[1], args[2], args[3:])
	case len(args) == 3 && args[0] == "validate":
		validateHistory(logger, args[1], args[2])
	default:
		log.Fatal("usage: robustness record HISTORY_DIR TRAFFIC ENDPOINT... | validate HISTORY_DIR REQUESTS_FILE")
	}
}

func check(err error) {
	if err != nil {
		log.Panic(err)
	}
}

func must[Value any](value Value, err error) Value {
	check(err)
	return value
}
