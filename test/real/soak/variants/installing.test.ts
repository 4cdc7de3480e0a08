import '../../../tools/all-variants.ts'
import '../../long/cluster/installing.test.ts'
