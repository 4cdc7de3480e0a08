import '../../../tools/all-variants.ts'
import '../../slow/languages/go/tools.test.ts'
