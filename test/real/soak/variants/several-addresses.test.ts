import '../../../tools/all-variants.ts'
import '../../long/cluster/several-addresses.test.ts'
