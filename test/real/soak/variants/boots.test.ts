import '../../../tools/all-variants.ts'
import '../../slow/cluster/recovery/boots.test.ts'
