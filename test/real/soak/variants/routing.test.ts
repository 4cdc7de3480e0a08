import '../../../tools/all-variants.ts'
import '../../long/cluster/routing.test.ts'
