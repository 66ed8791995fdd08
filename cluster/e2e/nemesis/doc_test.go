// Package nemesis breaks clusters at random while clients use them, and then checks the history of their requests.
// The package has only tests. Two of them share the same clients and checks:
//
//   - TestSimulation runs nodes in this process, on virtual time. "make simulate" runs it, and the simulation_ files
//     have its parts.
//   - TestNemesis in random_faults_long_test.go runs processes in real time, and needs "-tags long". "make chaos" runs
//     it, and the nemesis_ and faults_ files have its parts.
//
// workload_test.go lists the clients. The traffic files have those that publish and read, and the clients_ files have
// those of the other features. A few more tests use the same parts for one particular fault.
package nemesis
