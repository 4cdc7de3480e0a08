import '../../../tools/all-variants.ts'
import '../../long/cluster/machine/faults.test.ts'
